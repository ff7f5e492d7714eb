// These tests use scripted servers for what is particular to this client. The conformance suite covers the rest.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { EventEmitter, once } from "node:events";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";
import { Decimal, Locus, stringifyJSON, type Transaction } from "@locuskv/client";

/** Starts a server and returns its URL. If the script returns a string, that is the response. */
async function serve(t: TestContext, script: (path: string, body: string, response: http.ServerResponse) => unknown) {
  const server = http.createServer({ keepAliveTimeout: 0 }, async (request, response) => {
    const answer = await script(request.url!, await text(request), response);
    if (typeof answer === "string") response.end(answer);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const grant = (validFor: number) => JSON.stringify({ token: "7", waited_ms: 0, valid_for_ms: validFor });

test("deleteWhere does not take an undefined partition for all", async (t) => {
  const sent: string[] = [];
  const url = await serve(t, (path, body) => `{"deleted":${sent.push(`${path} ${body}`)}}`);
  const table = new Locus(url).table("t");
  assert.equal(await table.deleteWhere("id == $id", { params: { id: 2n ** 63n }, idempotencyKey: "k" }), 1);
  await table.deleteWhere("true", { partition: undefined as never });
  assert.deepEqual(sent, [
    '/v1/tables/t/delete {"params":{"id":9223372036854775808},"where":"id == $id"}',
    '/v1/tables/t/delete {"partition":"","where":"true"}',
  ]);
});

test("replaceFields refuses an undefined field, which would keep its value", async (t) => {
  const table = new Locus(await serve(t, () => '{"results":[{}]}')).table("t");
  await assert.rejects(table.replaceFields(1, { buyer: undefined }), /TypeError: the field "buyer" is undefined/);
  await table.replaceFields(1, { buyer: null, address: { city: undefined } });
  await table.update(1, { buyer: undefined });
});

test("null in a selection does not select all records", async (t) => {
  const sent: string[] = [];
  const db = new Locus(await serve(t, (_, body) => sent.push(body) && '{"results":[{"records":[]}],"records":[]}'));
  for (const table of [db.table("t"), await db.view((view) => view.table("t"))]) {
    for (const name of ["index", "equal", "from", "after", "through", "before", "limit"]) {
      const [options, refusal] = [{ [name]: null }, new RegExp(`${name} cannot be null`)];
      await assert.rejects(table.count(options), refusal);
      await assert.rejects(table.list(options), refusal);
      await assert.rejects(async () => table.scan(options).next(), refusal);
    }
  }
  assert.deepEqual(sent, []);
  await db.table("t").list({ before: undefined, equal: [null], cursor: null as never });
  await db.view((view) => view.keyspace().scan({ limit: null as never }).next());
  assert.match(sent[1]!, /"limit":null/, "which a node refuses");
});

test("a page with a limit of 0 is empty, and not of the default size", async (t) => {
  const db = new Locus(await serve(t, () => '{"results":[{"records":[1]}],"records":[1]}'));
  assert.deepEqual(await db.table("t").list({ limit: 0 }), { records: [] });
  assert.deepEqual(await db.view((view) => view.table("t").list({ limit: 0 })), { records: [] });
});

test("an aborted write is unknown only if it was sent, and frees its slot", async (t) => {
  const abort = new AbortController();
  const url = await serve(t, (_, body) => (body ? abort.abort("enough") : "value"));
  const keys = new Locus({ url, maxRequests: 1 }).keyspace();
  const put = () => keys.put("k", "v", { signal: abort.signal });
  await Promise.all([
    assert.rejects(put(), { name: "AbortError", outcome: "unknown", cause: "enough" }),
    assert.rejects(put(), { name: "AbortError", outcome: "not_applied" }),
  ]);
  await assert.rejects(put(), { name: "AbortError", outcome: "not_applied" });
  assert.equal(await keys.get("k"), "value");
});

test("a known view is called as a read, until it becomes a procedure", async (t) => {
  const abort = new AbortController();
  const sent: string[] = [];
  const url = await serve(t, (path, body, response) => {
    const readOnly = path.includes("read_only=true");
    sent.push(`${body} ${readOnly ? "read" : ""}${response.req.headers["idempotency-key"] ? "write" : ""}`);
    if (body === "1") response.setHeader("locus-read-only", "true");
    if (body === "2") return abort.abort();
    if (!readOnly) return body;
    response.statusCode = 400;
    return '{"code":"invalid","message":"the function may write"}';
  });
  const db = new Locus(url);
  assert.equal(await db.call("shop:mine", 1), 1);
  await assert.rejects(db.call("shop:mine", 2, { signal: abort.signal }), { outcome: "not_applied" });
  assert.equal(await db.call("shop:mine", 3), 3);
  assert.equal(await db.call("shop:mine", 4), 4);
  assert.deepEqual(sent, ["1 write", "2 read", "3 read", "3 write", "4 write"]);
});

test("many calls share a few connections", async (t) => {
  const sockets = new Set();
  const url = await serve(t, (_, __, response) => sockets.add(response.socket) && "value");
  const keys = new Locus({ url, maxRequests: 3, attemptTimeout: Infinity }).keyspace();
  await Promise.all(Array.from({ length: 50 }, () => keys.get("k")));
  assert.equal(sockets.size, 3);
});

test("a process exits with an open client, a held lock and an abandoned scan", async (t) => {
  const url = await serve(t, (path, _, response) =>
    path.includes("locks") ? grant(600_000) : response.write('{"key":"k","value":"v"}\n'),
  );
  const program = `
    import { Locus } from "@locuskv/client";
    const db = new Locus({ url: "${url}", timeout: Infinity, attemptTimeout: Infinity });
    console.log((await db.keyspace().scan().next()).value.key, String((await db.lock("l")).token));`;
  const run = promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], { timeout: 60_000 });
  assert.equal((await run).stdout, "k 7\n");
});

test("leaving a loop closes its connection", { timeout: 60_000 }, async (t) => {
  const closed: Promise<unknown>[] = [];
  const url = await serve(t, (path, _, response) => {
    closed.push(once(response, "close"));
    response.write(path.includes("watch") ? "event: start\ndata: {}\n\nevent: put\ndata: {}\n\n" : "{}\n");
  });
  const keys = new Locus({ url, attemptTimeout: Infinity }).keyspace();
  for (const stream of [keys.scan(), await keys.watch()]) for await (const entry of stream) if (entry) break;
  assert.equal((await Promise.all(closed)).length, 2);
});

test("a query stays on a node that answers health checks, and leaves one that does not", async (t) => {
  let queries = 0;
  let checks = 0;
  let query: http.ServerResponse;
  const url = await serve(t, (path, _, response) => {
    if (path !== "/healthz") [query, checks, queries] = [response, 0, queries + 1];
    else if (queries === 1) return;
    else if (++checks < 3) return "ok";
    else query.end('{"columns":[{"name":"n"}],"rows":[[1]]}');
  });
  assert.deepEqual((await new Locus({ url, attemptTimeout: 100 }).keyspace().query({})).rows, [{ n: 1 }]);
});

test("a lease knows of its end before any timer runs", async (t) => {
  const lease = await new Locus(await serve(t, () => grant(600_000))).lock("l");
  assert.ok(lease.held);
  const later = performance.now() + 600_000;
  t.mock.method(performance, "now", () => later);
  assert.ok(!lease.held && lease.signal.aborted);
});

test("a transaction keeps the order and the arguments of concurrent operations", async (t) => {
  let last = "";
  const url = await serve(t, (_, body) => (last = body) && '{"results":[null,null],"digests":["a","b"]}');
  let leaked: Transaction;
  await new Locus(url).transact(async (tx) => {
    leaked = tx;
    const record = { id: 1 };
    const first = tx.table("t").put(record);
    record.id = 2;
    await Promise.all([first, tx.table("t").put(record)]);
  });
  assert.deepEqual(JSON.parse(last).then, [
    { op: "table.put", table: "t", record: { id: 1 }, expect: "a" },
    { op: "table.put", table: "t", record: { id: 2 }, expect: "b" },
  ]);
  assert.throws(() => leaked.keyspace().put("k", "v"), /after the end of its callback/);
});

test("transactions that have conflicted take turns", async (t) => {
  t.mock.method(Math, "random", () => 0); // Without backoff, only turns can keep the transactions apart.
  let commits = 0;
  const url = await serve(t, (_, body, response) => {
    const { dry_run, then } = JSON.parse(body);
    if (dry_run) return JSON.stringify({ results: [null], digests: [String(commits)] });
    if (then[1].expect === String(commits)) return ++commits && "{}";
    response.statusCode = 409;
    return '{"code":"stale_read","message":"","operation":"then[1]"}';
  });
  const db = new Locus({ url, maxRequests: 1 }); // The requests of the transactions then alternate.
  let runs = 0;
  const callback = async (tx: Transaction) => {
    runs++;
    await tx.keyspace().get(`own${runs}`);
    tx.keyspace().put("busy", (await tx.keyspace().get("busy")) ?? "");
  };
  await Promise.all(Array.from({ length: 32 }, () => db.transact(callback)));
  assert.ok(runs <= 3 * 32, `32 transactions took ${runs} runs`);
});

test("an operation that the callback has not awaited prevents the commit", async (t) => {
  const bodies: string[] = [];
  const url = await serve(t, (_, body) => bodies.push(body) && '{"results":[null],"digests":["a"]}');
  const transaction = new Locus(url).transact((tx) => {
    void tx.keyspace().get("k");
    tx.keyspace().put("k", "v");
  });
  await assert.rejects(transaction, /is an await missing/);
  assert.deepEqual(bodies.filter((body) => !body.includes("dry_run")), []);
});

test("a commit that is refused because of inconsistent reads runs again", async (t) => {
  const url = await serve(t, (_, body, response) => {
    if (!body.includes("expect")) return '{"results":[null],"digests":["a"]}';
    response.statusCode = body.includes("dry_run") ? 409 : 413;
    return JSON.stringify({ code: body.includes("dry_run") ? "stale_read" : "too_large", message: "" });
  });
  let runs = 0;
  await new Locus(url).transact(async (tx) => {
    if (++runs === 1) tx.keyspace().put("k", `${await tx.keyspace().get("a")}${await tx.keyspace().get("b")}`);
  });
  assert.equal(runs, 2);
});

test("a wait for a lock is withdrawn when it is aborted, and when the client closes", async (t) => {
  for (const code of ["aborted", "closed"]) {
    const abort = new AbortController();
    const requests: unknown[][] = [];
    const url = await serve(t, (_, body, { req: { headers } }) => {
      if (requests.push([headers["locus-cancel"], headers["idempotency-key"], body]) > 1) return "";
      if (code === "aborted") abort.abort();
      else void db.close();
    });
    const db: Locus = new Locus(url);
    await assert.rejects(db.lock("l", { signal: abort.signal }), { code });
    assert.deepEqual(requests[1], ["true", ...requests[0]!.slice(1)]);
  }
});

test("close waits for a handler only until the timeout", { timeout: 30_000 }, async (t) => {
  const url = await serve(t, () => '{"id":"1","payload":"","deliveries":1,"receipt":"r"}');
  const db = new Locus({ url, timeout: 500 });
  const release = new AbortController();
  t.after(() => release.abort());
  await new Promise((began) => db.queue("q").work(() => (began(0), once(release.signal, "abort")), { onError() {} }));
  await db.close();
  await assert.rejects(db.keyspace().get("k"), { code: "closed" });
});

test("a worker reports a job that has timed out, but not one that a procedure has acknowledged", async (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const url = await serve(t, (path, _, response) => {
    if (path.endsWith("/claim")) return '{"id":"1","payload":"","deliveries":1,"receipt":"r"}';
    response.statusCode = 409;
    return '{"code":"not_owner","message":""}';
  });
  for (const blocked of [0, 600_001]) {
    const stop = new AbortController();
    const errors: unknown[] = [];
    const handler = () => {
      now += blocked;
      stop.abort();
    };
    const options = { visibilityTimeout: 600_000, signal: stop.signal, onError: (error: unknown) => errors.push(error) };
    await new Locus(url).queue("q").work(handler, options).done;
    assert.match(errors.join(), blocked ? /timed out while its handler ran/ : /^$/);
  }
});

test("a node's warning reaches the program", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const url = await serve(t, (path, _, response) => {
    if (path.includes("tables")) return '{"warnings":["index"]}';
    if (path.includes("query")) return '{"columns":[],"rows":[],"missing":[{"field":"x"}],"notes":["note"]}';
    response.setHeader("locus-warning", "early");
    if (path.includes("watch")) return "event: start\ndata: {}\n\n";
    return response.req.headers["locus-late-warnings"] ? "1\n#late\n" : "1";
  });
  const db = new Locus(url);
  await db.table("t").create({ key: ["id:integer"] });
  await db.run("f", null, { keyspace: "k" });
  for await (const output of db.map("f", null, { keyspace: "k" })) assert.equal(output, 1);
  await db.keyspace().query({ select: ["x"] });
  await (await db.keyspace().watch()).close();
  const want = ["index", "early", "early", "late", "no record has the field x", "note", "early"];
  assert.deepEqual(warn.mock.calls.map((call) => call.arguments[0]), want);
});

test("calls and watches round no number", async (t) => {
  const value = '{"n":1.123456789012345678}';
  const events = `event: start\ndata: {}\n\nevent: put\ndata: ${JSON.stringify({ value })}\n\n`;
  const db = new Locus(await serve(t, (path, body) => (path.includes("watch") ? events : body)));
  for await (const change of await db.keyspace().watch()) {
    assert.equal(stringifyJSON(await db.call("echo", change.json())), value);
    break;
  }
});

test("a table's scan reads its later pages at the timestamp of the first", async (t) => {
  const url = await serve(t, (path, _, response) => {
    response.setHeader("locus-timestamp", "5.00001");
    return JSON.stringify({ records: [path.split("?")[1]], next: "c" });
  });
  const scan = new Locus(url).table("t").scan({ equal: ["a&b"], from: 0, limit: 2 });
  assert.equal((await scan.next()).value, "limit=2&snapshot=true&equal=a%26b&from=0");
  assert.equal((await scan.next()).value, "limit=1&cursor=c&at=5.00001&equal=a%26b&from=0");
  assert.ok((await scan.next()).done);
});

test("typed functions go to the endpoint of their kind", async (t) => {
  type App = { f: { kind: "pure" }; r: { kind: "range" }; m: { kind: "map" } };
  const url = await serve(t, (path, body) => `"${path} ${body}"\n`);
  const app = await Promise.resolve(new Locus(url).functions<App>());
  assert.equal(await app.f(1, { version: 2 }), "/v1/call/f?version=2 1");
  assert.equal(await app.r.run(2, { keyspace: "k" }), "/v1/run/r?keyspace=k 2");
  assert.equal((await app.m.map(3, { keyspace: "k" }).next()).value, "/v1/run/m?keyspace=k&stream=true 3");
});

test("wrong arguments are refused with their cause", async (t) => {
  const keys = new Locus(await serve(t, () => "")).keyspace();
  assert.throws(() => new Locus("localhost:27400"), /not the URL of a node/);
  assert.throws(() => new Locus({ urls: [] } as never), /no option "urls"/);
  assert.throws(() => new Locus({ url: "https://127.0.0.1", tls: { ca: "ca.pem" } }), /contents of a PEM file/);
  for (const none of [undefined, null, ""]) assert.throws(() => keys.partition(none as never), /a partition must/);
  await assert.rejects(keys.get(undefined as never), /a key must be/);
  await assert.rejects(keys.put("k", {} as never), /a value must be/);
  await assert.rejects(keys.put("k", "\ud800"), /surrogate/);
  await assert.rejects(keys.put("k", "v", { ttl: NaN }), /ttl must be a number/);
  await assert.rejects(keys.put("k", "v", { idempotencyKey: "" }), /idempotencyKey must be/);
});

test("concurrent reads of a view share a request, but not their errors", async (t) => {
  const requests: string[] = [];
  const url = await serve(t, (_, body, response) => {
    const { at = "fresh", reads } = JSON.parse(body) as { at?: string; reads: { key: string }[] };
    requests.push(`${at} ${reads.map((read) => read.key)}`);
    if (body.includes("bad")) return response.writeHead(400).end('{"code":"invalid","message":"reads[0]: refused"}');
    return JSON.stringify({ timestamp: "7", results: reads.map(({ key }) => ({ key, value: key })) });
  });
  await new Locus(url).view(async (view) => {
    const get = (key: string) => view.keyspace().get(key).catch((error: Error) => error.message);
    assert.deepEqual(await Promise.all(["a", "b"].map(get)), ["a", "b"]);
    assert.deepEqual(await Promise.all(["bad", "c"].map(get)), ["refused", "c"]);
  });
  assert.deepEqual(requests, ["fresh a,b", "7 bad,c", "7 bad", "7 c"]);
});

test("the parameters of a watch are exact", async (t) => {
  let sent: string | null = null;
  const url = await serve(t, (path, _, response) => {
    sent = new URL(path, url).searchParams.get("params");
    response.write("event: start\ndata: {}\n\n");
  });
  const params = { n: 2n ** 63n, d: Decimal.from("19.90"), t: new Date(0) };
  await (await new Locus(url).keyspace().watch({ params })).close();
  assert.equal(sent, '{"n":9223372036854775808,"d":19.90,"t":"1970-01-01T00:00:00.000Z"}');
});

const state = (n: number) => `event: result\nid: ${n}\ndata: ${n}\n\n`;

test("a slow subscriber skips to the latest state, and goes on after onError", { timeout: 60_000 }, async (t) => {
  const node = new EventEmitter();
  const connection = async () => (await once(node, "request"))[0] as http.ServerResponse;
  const db = new Locus(await serve(t, (_, __, response) => node.emit("request", response)));
  const results = db.subscribe("v", 1, { onError: () => second.write(state(4)) })[Symbol.asyncIterator]();
  const initial = results.next();
  const first = await connection();
  first.write(state(1));
  assert.equal((await initial).value, 1);
  first.end(state(2) + state(3));
  const second: http.ServerResponse = await connection();
  assert.equal(second.req.headers["last-event-id"], "3");
  assert.equal((await results.next()).value, 3);
  second.write(`${state(3)}event: error\nid: e\ndata: {"code":"function_failed","message":""}\n\n`);
  assert.equal((await results.next()).value, 4);
  await Promise.all([results.return(), once(second, "close")]);
});

test("subscriptions take no slots, and end with close, their signal or their client", async (t) => {
  const url = await serve(t, (path, _, response) => (path.includes("subscribe") ? response.write(state(1)) : "value"));
  const [db, abort] = [new Locus({ url, maxRequests: 1 }), new AbortController()];
  const all = Array.from({ length: 100 }, (_, i) => db.subscribe("v", i, i === 0 ? { signal: abort.signal } : {}));
  const loops = all.map((each) => each[Symbol.asyncIterator]());
  await Promise.all(loops.map((loop) => loop.next()));
  const [aborted, closed, ...rest] = loops.map((loop) => loop.next());
  assert.equal(await db.keyspace().get("k"), "value");
  abort.abort();
  await assert.rejects(aborted!, { code: "aborted" });
  await all[1]!.close();
  assert.ok((await closed!).done);
  await db.close();
  assert.ok((await Promise.all(rest)).every((next) => next.done));
});

const onKey = { keyspace: "default", key: "k" };

/**
 * Returns a client that has learned the time of a node in 1970, the deadlines of its keys, and the node's next errors.
 * `details` has the further fields of those errors.
 */
async function datedClient(t: TestContext) {
  for (const clock of [performance, Date]) t.mock.method(clock, "now", () => 1e12);
  const deadlines: (number | "none")[] = [];
  const errors: string[] = [];
  const details: { expired_ms?: number } = { expired_ms: 5000 };
  const url = await serve(t, (_, __, response) => {
    deadlines.push(Number(/^locus-until-(\d+)-.{36}$/.exec(String(response.req.headers["idempotency-key"]))?.[1]) || "none");
    const code = errors.shift();
    response.writeHead(code ? (code === "internal" ? 500 : 410) : 200, { date: new Date(0).toUTCString() });
    return code ? JSON.stringify({ code, message: "", ...details }) : grant(600_000);
  });
  const db = new Locus(url);
  await db.call("f", 1, onKey);
  assert.deepEqual(deadlines.splice(0), ["none"]);
  return { db, deadlines, errors, details };
}

test("an automatic key names the end of its call by the node's clock, unless that is in doubt", async (t) => {
  const { db, deadlines } = await datedClient(t);
  await db.call("f", 1, onKey);
  await db.queue("q").claim({ wait: 20_000 });
  await db.lock("l");
  await db.call("f", 1, { ...onKey, timeout: 3_500_000 });
  Date.now = () => 2e12;
  await db.call("f", 1, onKey);
  assert.deepEqual(deadlines, [90_000, 110_000, 690_000, "none", "none"]);
});

test("an expired key is replaced only if no attempt can have taken effect", async (t) => {
  const { db, deadlines, errors } = await datedClient(t);
  const code = "request_id_expired";
  errors.push("internal", code, code, code);
  await assert.rejects(db.call("f", 1, onKey), { code, outcome: "unknown" });
  await assert.rejects(db.call("f", 1, { ...onKey, idempotencyKey: `locus-until-5-${"x".repeat(36)}` }), { code });
  await db.call("f", 1, onKey);
  await db.call("f", 1, onKey);
  assert.deepEqual(deadlines, [90_000, 90_000, 5, 90_000, "none", "none"]);
});

// A proxy may have sent the write once before the deadline, where it took effect, and once after it.
for (const [name, clock, expiredMs] of [
  ["the deadline has passed during the attempt", performance, 5000],
  ["the deadline has passed while the machine was suspended", Date, 5000],
  ["the node does not say when the key has expired", performance, undefined],
] as const) {
  test(`an expired key is not replaced if ${name}`, async (t) => {
    const { db, deadlines, errors, details } = await datedClient(t);
    if (expiredMs) details.expired_ms = expiredMs;
    else delete details.expired_ms;
    errors.push("request_id_expired");
    clock.now = () => 1e12 + 6000 * deadlines.length;
    await assert.rejects(db.call("f", 1, onKey), { code: "request_id_expired", outcome: "unknown" });
    await db.call("f", 1, onKey);
    assert.deepEqual(deadlines, [90_000, "none"]);
  });
}

test("a call without a keyspace cannot write, so its outcome is never unknown", async (t) => {
  const { db, errors } = await datedClient(t);
  errors.push("internal", "invalid");
  await assert.rejects(db.call("view"), { code: "invalid", outcome: "not_applied" });
});

test("waits for jobs and locks outlast their keys", async (t) => {
  const { db, errors } = await datedClient(t);
  errors.push("internal", "request_id_expired", "internal", "request_id_expired");
  assert.equal(await db.queue("q").claim(), undefined);
  assert.ok((await db.lock("l", { wait: 0 })).held);
});

test("a stream leaves a node whose frequent heartbeats stop", { timeout: 30_000 }, async (t) => {
  const asked: unknown[] = [];
  const url = await serve(t, (_, __, response) => {
    const n = asked.push(response.req.headers["locus-heartbeat"]);
    response.setHeader("locus-heartbeat", "1s").write(state(n));
  });
  // Without the heartbeats, the subscription would wait for ever.
  await using db = new Locus({ url, watchIdleTimeout: Infinity });
  for await (const result of db.subscribe("v", 1)) if (result === 2) break;
  assert.deepEqual(asked, ["1s", "1s"]);
});
