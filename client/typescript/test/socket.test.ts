// These tests use scripted nodes for the sockets and the hints. The conformance suite runs both against a cluster.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { type EventEmitter, once } from "node:events";
import http from "node:http";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { test, type TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";
import { promisify } from "node:util";
import { Locus } from "@locuskv/client";

const { WebSocketServer } = createRequire(import.meta.url)("ws");

/** A node's end of a socket. */
interface Peer extends EventEmitter {
  send(message: Buffer): void;
  ping(): void;
  terminate(): void;
}

interface Call {
  store: number;
  head: string;
  body: string;
  /** The socket clock at the call's arrival. */
  clock: number;
  reply: (body: string, status?: number, head?: string) => void;
  cut: () => void;
}

function frame(id: number, status: number, head: string, body: string): Buffer {
  const header = Buffer.alloc(14);
  header.writeUInt32BE(id);
  header.writeUInt16BE(status, 4);
  header.writeUInt32BE(head.length, 6);
  header.writeUInt32BE(Buffer.byteLength(body), 10);
  return Buffer.concat([header, Buffer.from(head + body)]);
}

/** Starts a server whose sockets reach the given stores in turn, as behind a load balancer. HTTP requests get "http". */
async function serve(t: TestContext, stores: number[], script = (call: Call): unknown => call.reply(`${call.store}`)) {
  const node = { url: "", upgrades: 0, refuses: false, messages: 0, keys: [] as unknown[], sockets: new Set<Peer>() };
  const server = http.createServer((request, response) => {
    node.keys.push(request.headers["idempotency-key"]);
    response.setHeader("locus-store", stores[0]!).end('"http"');
  });
  const upgrader = new WebSocketServer({ noServer: true, maxPayload: 256 << 10 });
  server.on("upgrade", (request, socket, rest) => {
    const store = stores[node.upgrades++ % stores.length]!;
    if (node.refuses) return void socket.end("HTTP/1.1 426 Upgrade Required\r\n\r\n");
    upgrader.handleUpgrade(request, socket, rest, (ws: Peer) => {
      const opened = performance.now();
      const send = (...frames: Buffer[]) => {
        const prefix = Buffer.alloc(24);
        prefix.writeBigUInt64BE(BigInt(store));
        prefix.writeDoubleBE(Date.now(), 8);
        prefix.writeDoubleBE(performance.now() - opened, 16);
        ws.send(Buffer.concat([prefix, ...frames]));
      };
      node.sockets.add(ws);
      ws.on("close", () => node.sockets.delete(ws)).on("message", (message: Buffer) => {
        node.messages++;
        for (let end = 0; end < message.length; ) {
          const [id, headAt] = [message.readUInt32BE(end), end + 14];
          const bodyAt = headAt + message.readUInt32BE(end + 6);
          end = bodyAt + message.readUInt32BE(end + 10);
          if (id === 0xffffffff) continue; // the client's clock
          const reply = (body: string, status = 200, head = "") => {
            send(frame(id, 0, "", body.slice(0, 2)));
            send(frame(id, 0, "", body.slice(2)), frame(id, status, head, ""));
          };
          const [head, body] = [message.toString("latin1", headAt, bodyAt), message.toString("utf8", bodyAt, end)];
          if (head.includes("/probe")) reply("0");
          else script({ store, head, body, clock: performance.now() - opened, reply, cut: () => ws.terminate() });
        }
      });
      send();
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close().closeAllConnections();
    for (const ws of node.sockets) ws.terminate();
  });
  node.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return node;
}

async function until(t: TestContext, condition: () => unknown): Promise<void> {
  while (!(await condition())) await setImmediate(undefined, { signal: t.signal });
}

/** Returns a client once its calls use a socket. */
async function connect(t: TestContext, options: ConstructorParameters<typeof Locus>[0]): Promise<Locus> {
  const db = new Locus(options);
  t.after(() => db.close());
  await until(t, async () => (await db.call("probe")) === 0);
  return db;
}

/** Returns a function that lets time pass for performance.now. */
function fakeClock(t: TestContext): (ms: number) => void {
  let skipped = 0;
  const now = performance.now.bind(performance);
  performance.now = () => now() + skipped;
  t.after(() => void (performance.now = now));
  return (ms) => void (skipped += ms);
}

const timeout = 60_000; // Only a test that fails takes this long.

test("the calls of one turn share a message, unless they are too long for one", { timeout }, async (t) => {
  const node = await serve(t, [1], (call) => call.reply(call.body));
  const db = await connect(t, node.url);
  for (const [text, messages] of [["é", 1], ["€".repeat(60_000), 20]] as const) {
    node.messages = 0;
    const texts = Array.from({ length: 20 }, (_, i) => `${i}${text}`);
    assert.deepEqual(await Promise.all(texts.map((each) => db.call("echo", each))), texts);
    assert.equal(node.messages, messages);
  }
  assert.equal(await db.call("echo", "x".repeat(70_000)), "http");
  await assert.rejects(db.keyspace().put("k", "v", { ifTimestamp: "1\nauthorization: x" }), { code: "ERR_INVALID_CHAR" });
  await assert.rejects(db.call("echo", 1, { "a\nb": 1 } as never), { code: "ERR_UNESCAPED_CHARACTERS" });
});

test("a refused upgrade is repeated only after a pause, and the option turns it off", { timeout }, async (t) => {
  const skip = fakeClock(t);
  const node = await serve(t, [1]);
  const plain = new Locus({ url: node.url, webSocket: false });
  for (let i = 0; i < 50; i++) assert.equal(await plain.call("f"), "http");
  assert.equal(node.upgrades, 0);

  node.refuses = true;
  const [db, began] = [new Locus(node.url), performance.now()];
  await until(t, async () => (await db.call("f")) && node.upgrades > 0);
  for (let i = 0; i < 100; i++) assert.equal(await db.call("f"), "http");
  assert.ok(node.upgrades <= 1 + (performance.now() - began) / 1000);
  node.refuses = false;
  skip(30_000);
  await until(t, async () => (await db.call("f")) === 1);
});

test("a write has a deadline, and goes by HTTP under the same key if it is late or cut", { timeout }, async (t) => {
  const calls: Call[] = [];
  const node = await serve(t, [1], (call) => {
    calls.push(call);
    if (call.body === "1") call.reply('{"code":"too_late","message":""}', 503, "retry-after: 1000\n");
    else call.cut();
  });
  const db = await connect(t, node.url);
  for (const argument of [1, 2]) {
    assert.equal(await db.call("app:f", argument), "http");
    const [, key, deadline] = /\nIdempotency-Key: (.*)\nLocus-Deadline: (.*)/.exec(calls.at(-1)!.head)!;
    assert.equal(node.keys.at(-1), key);
    assert.ok(Number(deadline) > 0 && Number(deadline) < calls.at(-1)!.clock + 5_000);
  }
});

test("a write that can be aborted has an earlier deadline", { timeout }, async (t) => {
  const node = await serve(t, [1], (call) => call.reply(/Locus-Deadline: (.*)/.exec(call.head)![1]!));
  const db = await connect(t, node.url);
  const now = performance.now();
  t.mock.method(performance, "now", () => now);
  const [plain, abortable] = await Promise.all([{}, { signal: t.signal }].map((o) => db.call<number>("app:f", 1, o)));
  assert.equal(plain! - abortable!, 450);
});

test("an aborted write does not leave, or else is unknown and canceled", { timeout }, async (t) => {
  const heads: string[] = [];
  const sent = new AbortController();
  const node = await serve(t, [1], (call) => heads.push(call.head.slice(0, 21)) && sent.abort());
  const db = await connect(t, node.url);
  const queued = new AbortController();
  const unsent = db.call("app:a", 1, { signal: queued.signal });
  process.nextTick(() => queued.abort());
  await assert.rejects(unsent, { code: "aborted", outcome: "not_applied" });
  await assert.rejects(db.call("app:b", 1, { signal: sent.signal }), { code: "aborted", outcome: "unknown" });
  await until(t, () => heads.length === 2);
  assert.deepEqual(heads, ["POST /v1/call/app%3Ab", ""]);

  const waiting = assert.rejects(db.call("f"), { code: "closed" });
  await db.close();
  await waiting;
  await until(t, () => node.sockets.size === 0);
});

for (const layout of [[[1], [2], [3]], [[1, 2, 3]]]) {
  test(`each partition finds its leaseholder through ${layout.length} URLs`, { timeout }, async (t) => {
    const leases: Record<string, number> = { a: 1, b: 2, c: 3, d: 3 };
    const script = ({ store, head, body, reply }: Call) => {
      const holder = leases[body ? JSON.parse(body).order.tenant : /key=(.)/.exec(head)![1]]!;
      const field = body ? "locus-partition-field: order.tenant\n" : "";
      reply(`${store}`, 200, holder === store ? "" : `locus-leaseholder: ${holder}\n${field}`);
    };
    const nodes = await Promise.all(layout.map((stores) => serve(t, stores, script)));
    const db = await connect(t, nodes.map((node) => node.url));
    const direct = async () => {
      let all = true;
      for (const [tenant, holder] of Object.entries(leases)) {
        if ((await db.app("shop").sell({ order: { tenant } })) !== holder) all = false;
      }
      return all;
    };
    await until(t, direct);
    leases.b = 1;
    await until(t, direct);
    assert.equal(await db.keyspace("shop").get("b"), "1");
    await until(t, () => nodes.reduce((sum, node) => sum + node.sockets.size, 0) === 3);
  });
}

test("a silent socket is left after one timeout, or after its calls were aborted for long", { timeout }, async (t) => {
  const skip = fakeClock(t);
  const abort = new AbortController();
  const node = await serve(t, [1], (call) => call.body && abort.abort());
  const db = await connect(t, { url: node.url, attemptTimeout: 500 });
  assert.equal(await db.call("f"), "http");
  await until(t, () => node.sockets.size === 0 || node.upgrades > 1);

  skip(1000);
  await until(t, async () => (await db.call("probe")) === 0);
  await assert.rejects(db.call("f", 1, { signal: abort.signal }), { code: "aborted" });
  skip(3001);
  assert.equal(await db.call("probe"), "http");
});

test("a call leaves a silent socket after 3 s by default", { timeout }, async (t) => {
  const received = Promise.withResolvers<unknown>();
  const node = await serve(t, [1], received.resolve);
  const db = await connect(t, node.url);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const call = db.call("f");
  await received.promise;
  t.mock.timers.tick(3_000);
  t.mock.timers.reset();
  assert.equal(await call, "http");
});

test("a call that times out or lacks room leaves the socket to the calls that work", { timeout }, async (t) => {
  const node = await serve(t, [1], (call) => call.body && call.reply("[1,", 520));
  const db = await connect(t, node.url);
  const upgrades = node.upgrades;
  const slow = assert.rejects(db.call("slow", undefined, { timeout: 1000 }), { code: "timeout" });
  const [, long] = await Promise.all([db.call("probe"), db.call("long", 1), slow]);
  assert.equal(long, "http");
  assert.equal(await db.call("probe"), 0);
  assert.equal(node.upgrades, upgrades);
});

test("a socket without pings counts as dead, and an unused one is closed", { timeout }, async (t) => {
  const skip = fakeClock(t);
  const node = await serve(t, [1]);
  const db = await connect(t, node.url);
  skip(41_000);
  assert.equal(await db.call("probe"), "http");

  await until(t, async () => (await db.call("probe")) === 0 && node.sockets.size === 1);
  const ws = [...node.sockets][0]!;
  skip(30_000);
  ws.ping();
  await once(ws, "pong");
  skip(20_000);
  assert.equal(await db.call("probe"), 0);
  skip(61_000);
  ws.ping();
  await once(ws, "close");
});

test("a process exits with an open socket, but not while a call is on it", { timeout }, async (t) => {
  const node = await serve(t, [1], (call) => setTimeout(() => call.reply("7"), 200));
  const program = `
    import { Locus } from "@locuskv/client";
    const db = new Locus("${node.url}");
    while ((await db.call("probe")) !== 0);
    console.log(await db.call("f"));`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
  assert.equal(stdout, "7\n");
});
