// A host that records what a module sends to it. It takes a module and a file of calls, and prints what each has done.
// All calls run in one instance. A call has the argument of the module's first function, and the records of the table.

import { readFileSync } from "node:fs";

const [code, calls] = process.argv.slice(2).map((file) => readFileSync(file));
const bytes = (p, n) => Buffer.from(guest.memory.buffer, p, n);
let call, done, answer;

function reply(text, p, size) {
  answer = Buffer.from(text);
  if (answer.length <= size) answer.copy(bytes(p, size));
  return BigInt(answer.length);
}

function page({ cursor, limit }) {
  const from = Number(cursor) || 0;
  const to = Math.min(from + (limit >= 1 ? Math.floor(limit) : 100), call.records.length);
  const next = to < call.records.length ? `,"next":"${to}"` : "";
  const unknown = to === 3 ? `,"ofALaterVersion":[]` : "";
  return `{"records":[${call.records.slice(from, to)}]${next}${unknown}}`;
}

const record = (i) => call.records[i] ?? "null";
const results = {
  "table.get": () => record(0),
  "table.get_many": (op) => `[${op.keys.map((_, i) => record(i % 2 ? -1 : i))}]`,
  "table.update": () => call.records[0] ?? "{}",
  "table.replace_fields": () => call.records[0] ?? "{}",
  "table.delete": () => `${call.records.length > 0}`,
  "table.count": () => `${call.records.length}`,
  "table.list": page,
  "queue.enqueue": () => `{"id":"job"}`,
};

const locus = {
  tx_do(p, n, to, size) {
    if (n === 0) return reply(answer, to, size);
    const text = bytes(p, n).toString();
    const op = JSON.parse(text);
    if (done.sent.push(text) !== call.refuse) return reply(results[op.op]?.(op) ?? "null", to, size);
    answer = `{"code":"duplicate","message":"refused","index":"i"}`;
    return -4n;
  },
  tx_get(keyspace, length, p, n, flags, to, size) {
    done.sent.push(`{"get":"${bytes(p, n).toString("hex")}","keyspace":${length},"flags":${flags}}`);
    return call.records.length > 0 ? reply(`${call.records.length}`, to, size) : -1n;
  },
  tx_add(keyspace, length, p, n, amount) {
    done.sent.push(`{"add":"${bytes(p, n).toString("hex")}","keyspace":${length},"amount":${amount}}`);
    return 0;
  },
  error: (code, p, n) => void (done.error = `${code}: ${bytes(p, n)}`),
  log: (p, n) => void done.logs.push(bytes(p, n).toString()),
};

const module = new WebAssembly.Module(code);
const imports = {};
for (const { module: from, name } of WebAssembly.Module.imports(module)) {
  (imports[from] ??= {})[name] = locus[name] ?? (() => 0);
}
const guest = new WebAssembly.Instance(module, imports).exports;

for (call of JSON.parse(calls)) {
  done = { sent: [], logs: [] };
  const argument = Buffer.from(JSON.stringify(call.argument));
  const p = guest.locus_alloc(argument.length);
  argument.copy(bytes(p, argument.length));
  const result = guest.locus_call(0, p, argument.length);
  done.result = bytes(Number(result >> 32n), Number(result & 0xffffffffn)).toString();
  console.log(JSON.stringify(done));
}
