// The driver of the conformance suite. Its protocol is described in client/internal/conformance/doc.go.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { FunctionError, Locus, LocusError, parseJSON, stringifyJSON } from "@locuskv/client";
import type { Change, Entry, Job, Lease, Transaction, Watch, Worker } from "@locuskv/client";

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- The runner decides what the arguments are.
type Arguments = Record<string, any>;
type Source = Locus | Transaction;

const objects = new Map<string, unknown>();
const callbacks = new Map<string, { resolve(value: unknown): void; reject(error: unknown): void }>();
const lastErrors = new Map<string, unknown>();
const iterators = new Map<Watch, AsyncIterator<Change>>();
const clients = new Map<Source, Locus>();

const operations: Record<string, (target: never, args: Arguments, request: { id: number; on: string }) => unknown> = {
  connect: (_, { urls, ca, cert, key, ...rest }) =>
    new Locus({ url: urls, tls: { ca: pem(ca), cert: pem(cert), key: pem(key) }, ...rest }),
  get: async (s: Source, a) => record(await s.keyspace(a.keyspace).getEntry(a.key)),
  get_json: (s: Source, a) => s.keyspace(a.keyspace).getJSON(a.key),
  get_many: async (s: Source, a) => (await s.keyspace(a.keyspace).getMany(a.keys)).map(record),
  put: (s: Source, { keyspace, key, value, ...rest }) => s.keyspace(keyspace).put(key, value, rest),
  put_json: (s: Source, a) => s.keyspace(a.keyspace).putJSON(a.key, a.value ?? null),
  delete: (s: Source, a) => s.keyspace(a.keyspace).delete(a.key),
  add: (s: Source, a) => s.keyspace(a.keyspace).add(a.key, a.by),
  scan: async (s: Source, { keyspace, ...rest }) => (await all(s.keyspace(keyspace).scan(rest))).map(record),
  "table.insert": (s: Transaction, a) => s.table(a.table).insert(a.record),
  "table.put": (s: Transaction, a) => s.table(a.table).put(a.record),
  "table.get": (s: Transaction, { table, key, index }) => s.table(table).get(key, { index }),
  "table.get_many": (s: Transaction, { table, keys, index }) => s.table(table).getMany(keys, { index }),
  "table.count": (s: Transaction, { table, ...rest }) => s.table(table).count(rest),
  "table.update": (s: Transaction, a) => s.table(a.table).update(a.key, a.set),
  "table.replace_fields": (s: Transaction, a) => s.table(a.table).replaceFields(a.key, a.set),
  "table.delete": (s: Transaction, a) => s.table(a.table).delete(a.key),
  "table.list": (s: Transaction, { table, ...rest }) => all(s.table(table).scan(rest)),
  "table.scan": (s: Transaction, { table, ...rest }) => s.table(table).scan(rest),
  row: async (scan: AsyncIterator<unknown>) => (await scan.next()).value,
  claim: async (db: Locus, { keyspace, queue, ...rest }) => (await db.queue(queue, { keyspace }).claim(rest))?.json(),
  enqueue: (s: Source, { keyspace, queue, payload, ...rest }) =>
    s instanceof Locus
      ? s.queue(queue, { keyspace }).enqueue(payload, rest)
      : s.enqueue(clients.get(s)!.queue(queue, { keyspace }), payload, rest),
  ack: (tx: Transaction, a) => tx.ack(objects.get(a.job) as Job),
  require: (tx: Transaction, a) => tx.require(objects.get(a.lock) as Lease),
  call: (db: Locus, { app, function: name, argument, keyspace, ...rest }) =>
    app ? db.app(app)[name](argument, rest) : db.call(name, argument, { keyspace, ...rest }),
  run: (db: Locus, a) => db.run(a.function, a.argument, { keyspace: a.keyspace, prefix: a.prefix }),
  map: (db: Locus, a) => all(db.map(a.function, a.argument, { keyspace: a.keyspace, prefix: a.prefix })),
  async query(db: Locus, { keyspace, table, partition, ...rest }) {
    const { columns, rows } = await sourceOf(db, { keyspace, table, partition }).query(rest);
    return { columns, rows: rows.map((row) => columns.map((name) => row[name])) };
  },
  transact: (db: Locus, _, { id }) =>
    db.transact((tx) => {
      clients.set(tx, db);
      return announce(tx, { id });
    }),
  view: (db: Locus, _, { id }) => db.view((view) => announce(view, { id })),
  subscribe: (db: Locus, a) =>
    (a.app ? db.app(a.app)[a.function].subscribe(a.argument) : db.subscribe(a.function, a.argument))[Symbol.asyncIterator](),
  result: async (results: AsyncIterator<unknown>) => (await results.next()).value,
  work: (db: Locus, { keyspace, queue, ...rest }, { id }) =>
    db
      .queue(queue, { keyspace })
      .work((job) => announce(job, { id, job: { payload: job.bytes, deliveries: job.deliveries } }), rest),
  watch: (db: Locus, { keyspace, table, partition, ...rest }) => sourceOf(db, { keyspace, table, partition }).watch(rest),
  async next(watch: Watch, { count }) {
    if (!iterators.has(watch)) iterators.set(watch, watch[Symbol.asyncIterator]());
    const changes = [];
    for (let next; changes.length < count && !(next = await iterators.get(watch)!.next()).done; ) {
      const { kind, keyBytes, bytes } = next.value;
      changes.push({ kind, key: keyBytes, value: kind === "put" ? bytes : null });
    }
    return changes;
  },
  position: (watch: Watch) => watch.position,
  lock: (db: Locus, { lock, ...rest }) => db.lock(lock, rest),
  token: (lease: Lease) => String(lease.token),
  lost: async ({ signal }: Lease) => void (signal.aborted || (await once(signal, "abort"))),
  close: (target: Locus | Watch | Lease | Worker) => target[Symbol.asyncDispose](),
  return: (_, a, { on }) => callbacks.get(on)!.resolve(a.value),
  throw: (_, a, { on }) => callbacks.get(on)!.reject(new Error(a.message)),
  rethrow: (_, __, { on }) => callbacks.get(on)!.reject(lastErrors.get(on)),
};

async function serve({ id, op, on, as, ...rest }: Arguments): Promise<void> {
  const camelCase = (name: string) => name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
  const args = Object.fromEntries(Object.entries(rest).map(([name, value]) => [camelCase(name), value ?? undefined]));
  try {
    const result = await operations[op]!(objects.get(on) as never, args, { id, on });
    if (as) objects.set(as, result);
    write({ id, result: as ? null : result });
  } catch (error) {
    lastErrors.set(on, error);
    const { code = "thrown", outcome, idempotencyKey } = error instanceof LocusError ? error : {};
    const { functionCode: function_code, data } = error instanceof FunctionError ? error : {};
    const { message } = error as Error;
    write({ id, error: { code, outcome, message, idempotency_key: idempotencyKey, function_code, data } });
  }
}

/** Hands a callback's argument to the runner, and waits until the runner ends the callback. */
function announce(argument: unknown, line: object): Promise<unknown> {
  const callback = `c${callbacks.size + 1}`;
  objects.set(callback, argument);
  write({ ...line, callback });
  return new Promise((resolve, reject) => callbacks.set(callback, { resolve, reject }));
}

function sourceOf(db: Locus, { keyspace, table, partition }: Arguments) {
  const source = table ? db.table(table) : db.keyspace(keyspace);
  return partition === undefined ? source : source.partition(partition);
}

function pem(path?: string): Buffer | undefined {
  return path ? readFileSync(path) : undefined;
}

function record(entry: Entry | undefined): object | undefined {
  return entry && { key: entry.keyBytes, value: entry.bytes, timestamp: entry.timestamp };
}

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list = [];
  for await (const item of items) list.push(item);
  return list;
}

function write(line: object): void {
  console.log(stringifyJSON(convert(line, encode)));
}

/** Applies a function to all objects in a value, from the inside out. */
function convert(value: unknown, each: (object: object) => unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map((item) => convert(item, each));
  if (Object.getPrototypeOf(value) !== Object.prototype) return each(value);
  return each(Object.fromEntries(Object.entries(value).map(([name, field]) => [name, convert(field, each)])));
}

function encode(value: object): unknown {
  return value instanceof Uint8Array ? { $hex: Buffer.from(value).toString("hex") } : value;
}

function decode(value: { $hex?: string; $int?: string }): unknown {
  if (value.$hex !== undefined) return Buffer.from(value.$hex, "hex");
  return value.$int === undefined ? value : BigInt(value.$int);
}

for await (const line of createInterface({ input: process.stdin })) void serve(convert(parseJSON(line), decode) as Arguments);
process.exit();
