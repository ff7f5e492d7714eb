// These tests are about the requests with which a table reads one record. The conformance suite checks the results.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import { Locus, type TableTypes } from "@locuskv/client";

type Answer = [status: number, body: string];

const failure = (status: number, code: string, message = ""): Answer => [status, JSON.stringify({ code, message })];

/** Returns a client of a server that gives the answers in order, and the requests that the server has received. */
async function connect(t: TestContext, ...answers: Answer[]) {
  const sent: string[] = [];
  const server = http.createServer(async (request, response) => {
    if (request.url === "/v1/socket") return response.writeHead(404).end();
    sent.push(`${decodeURIComponent(request.url!)} ${await text(request)}`.trim());
    const [status, body] = answers.shift() ?? failure(418, "unexpected");
    return response.writeHead(status, { "retry-after": "60" }).end(body);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return { db: new Locus(`http://127.0.0.1:${(server.address() as AddressInfo).port}`), sent };
}

const paths = (sent: string[]) => sent.map((request) => request.split(/[? ]/)[0]);
const record = "/v1/tables/t/record";
const noRecord: Answer = [200, '{"results":[null]}'];

test("get takes one request for every type of key", async (t) => {
  const { db, sent } = await connect(t, [200, '{"id":9223372036854775808}'], failure(404, "record_not_found"));
  const key = ["a&b+é", 2n ** 63n, 0.5, true, new Date(0), Uint8Array.of(0xfb, 0xff), null];
  assert.deepEqual(await db.table("t").get(key, { index: "x", timeout: 30_000 }), { id: 2n ** 63n });
  assert.equal(await db.table("t").get(1), undefined);
  assert.deepEqual(sent, [
    `${record}?key_json=["a&b+é",9223372036854775808,0.5,true,"1970-01-01T00:00:00.000Z","+/8=",null]&index=x`,
    `${record}?key_json=[1]`,
  ]);
});

test("get leaves a long key and wrong options to a transaction", async (t) => {
  const { db, sent } = await connect(t, noRecord, noRecord, noRecord);
  await db.table("t").get("é".repeat(400)); // It is too long only once it is encoded.
  await db.table("t").get(1, { index: null as never });
  await db.table("t").get(1, { idnex: "x" } as never);
  assert.deepEqual(paths(sent), ["/v1/txn", "/v1/txn", "/v1/txn"]);
});

test("get remembers a refusal of its route for a minute", async (t) => {
  const found: Answer = [200, '{"results":[{"id":1}]}'];
  const { db, sent } = await connect(t, failure(400, "invalid"), found, noRecord, [200, "{}"]);
  const key = [1];
  const first = db.table("t").get(key);
  key[0] = 2;
  assert.deepEqual(await first, { id: 1 });
  assert.match(sent[1]!, /"key":\[1\]/);
  assert.equal(await db.table("u").get(2), undefined);

  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + 61_000);
  await db.table("t").get(3);
  assert.deepEqual(paths(sent), [record, "/v1/txn", "/v1/txn", record]);
});

test("a failed get does not change the route", async (t) => {
  const refusals = [failure(400, "invalid", "of the route"), failure(400, "invalid", "of the transaction")];
  const { db, sent } = await connect(t, ...refusals, failure(503, "overloaded"));
  await assert.rejects(db.table("t").get("one"), /of the transaction/);
  await assert.rejects(db.table("t").get(1), { code: "overloaded" });
  assert.deepEqual(paths(sent), [record, "/v1/txn", record]);
});

type Event = { at: Date; edits?: Date[] | null; photo?: Uint8Array; text?: string };
type Types = TableTypes & { name: "t"; row: Event; written: Event; key: Date; selection: object };
type Module = { events: { types?: Types } };

const micros = "2030-01-31T12:00:00.123456Z";
const row = `{"at":"${micros}","edits":["2030-01-31T14:00:00+02:00"],"photo":"+/8=","text":"${micros}"}`;
const described: Answer = [200, '{"fields":["at:time","edits:time[]?","photo:bytes?","text:string?","until:time?"]}'];
const result = (json: string): Answer => [200, `{"results":[${json}],"digests":["d"]}`];

test("a declared table returns Dates, and writes them back as they were stored", async (t) => {
  const page = `{"records":[${row}]}`;
  const { db, sent } = await connect(
    t, [200, row], described, result("null"), result(`[null,${row}]`), [200, page], [200, page],
    result(row), result(row), result(page), result(row), result("null"), [200, row],
  );
  const events = db.tables<Module>("a").t;
  const edits = [new Date("2030-01-31T12:00Z")];
  const want = { at: new Date(micros), edits, photo: Uint8Array.of(251, 255), text: micros };
  const event = (await events.get(new Date(0)))!;
  assert.deepEqual(event, want);
  await events.put(event);
  assert.ok(sent[2]!.includes(row), sent[2]);

  assert.deepEqual(await events.getMany([new Date(0), event.at]), [undefined, want]);
  assert.ok(sent[3]!.includes(`["${micros}"]`), sent[3]);
  assert.deepEqual((await events.list()).records, [want]);
  assert.deepEqual((await events.scan().next()).value, want);
  assert.deepEqual(await events.update(event.at, {}), want);
  assert.deepEqual(await db.tables<Module>("a").t.replaceFields(event.at, {}), want);
  assert.deepEqual(await db.view(async (view) => (await view.table(events).scan().next()).value), want);
  assert.deepEqual(await db.transact((tx) => tx.table(events).get(event.at)), want);

  event.at.setUTCFullYear(2031);
  await events.put(event);
  assert.match(sent.at(-1)!, /"at":"2031-01-31T12:00:00.123Z"/);
  event.at.setTime(NaN);
  await assert.rejects(events.put(event), /invalid Date/);
  assert.equal((await db.table("a:t").get(1))!.at, micros);
});

test("a declared table follows a deploy", async (t) => {
  const old: Answer = [200, '{"text":"2030-01-31T12:00:00Z","gone":1}'];
  const added: Answer = [200, `{"at":"${micros}"}`];
  const first: Answer = [200, '{"fields":["text:string"]}'];
  const { db, sent } = await connect(t, old, first, old, added, described, old, old, [200, '{"fields":["text:time"]}']);
  const get = async () => (await db.tables<Module>("a").t.get(new Date(0)))!;

  // A field that is not declared is asked for only once.
  await get();
  await get();
  assert.ok((await get()).at instanceof Date);
  assert.equal(typeof (await get()).text, "string");

  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + 11_000);
  assert.equal(typeof (await get()).text, "object");
  assert.equal(sent.length, 8);
});

test("an update has taken effect even if the description fails", async (t) => {
  const { db } = await connect(t, result(row), failure(403, "permission_denied"));
  await assert.rejects(db.tables<Module>("a").t.update(new Date(0), {}), { outcome: "applied" });
});
