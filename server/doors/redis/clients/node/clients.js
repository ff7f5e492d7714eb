// Runs one npm package against a Redis port: node clients.js PACKAGE HOST:PORT. TestNode calls it.
import assert from "node:assert/strict";
import process from "node:process";

/**
 * Returns the numbers below n, each after a prefix.
 * @param {string} prefix
 * @param {number} n
 * @returns {string[]}
 */
function numbered(prefix, n) {
  return Array.from({ length: n }, (_, i) => prefix + i);
}

/** @param {string} url */
async function testKeyv(url) {
  const { default: Keyv } = await import("keyv");
  const { default: KeyvRedis } = await import("@keyv/redis");
  /** @type {unknown[]} */
  const errors = []; // keyv reports failures only as events
  const [cache, other] = ["cache", "other"].map((namespace) => {
    const keyv = new Keyv({ store: new KeyvRedis(url), namespace });
    keyv.on("error", (/** @type {unknown} */ error) => errors.push(error));
    return keyv;
  });
  await other.set("kept", 1);
  const keys = numbered("key", 10_000);
  const values = keys.map((_, i) => ({ i }));
  await cache.setMany(keys.map((key, i) => ({ key, value: values[i], ttl: i % 2 ? 3_600_000 : undefined })));
  assert.deepEqual(errors, []);
  assert.deepEqual(await cache.getMany([...keys, "none"]), [...values, undefined]);
  assert.deepEqual(await cache.deleteMany(["key0", "key1"]), [true, true]);
  assert.deepEqual(await cache.hasMany(["key0", "key1", "key2"]), [false, false, true]);
  await cache.clear();
  assert.deepEqual(await cache.getMany(keys), keys.map(() => undefined));
  assert.equal(await other.get("kept"), 1);
  assert.deepEqual(errors, []);

  // A batch above the limit stores nothing, and the error event says why.
  await cache.setMany(numbered("large", 5).map((key) => ({ key, value: "v".repeat(500_000) })));
  assert.match(String(errors[0]), /more than the limit/);
  assert.equal(await cache.has("large0"), false);
  await Promise.all([cache.disconnect(), other.disconnect()]);
}

/** @param {string} url */
async function testNodeRedis(url) {
  const { createClient, WatchError } = await import("redis");
  for (const RESP of /** @type {const} */ ([2, 3])) {
    const c = await createClient({ url, RESP }).connect();
    const other = await c.duplicate().connect();
    assert.equal(await c.flushAll(), "OK");
    assert.equal(await c.mSet({ a: "1", b: "2" }), "OK");
    assert.deepEqual(await c.multi().incr("a").rename("b", "c").mGet(["a", "b", "c"]).exec(), [2, "OK", ["2", null, "2"]]);
    await c.watch(["a", "c"]);
    await other.incr("c");
    await assert.rejects(c.multi().set("a", "0").set("c", "0").exec(), WatchError);
    assert.equal(await c.incrByFloat("a", 0.5), "2.5");
    assert.deepEqual(await c.keys("*"), ["a", "c"]);
    assert.equal(await c.dbSize(), 2);
    const scanned = [];
    for await (const page of c.scanIterator({ COUNT: 1 })) scanned.push(...page);
    assert.deepEqual(scanned, ["a", "c"]);
    await Promise.all([c.close(), other.close()]);
  }
}

/** @param {string} url */
async function testIoredis(url) {
  const { Redis } = await import("ioredis");
  const [c, other] = [new Redis(url), new Redis(url)];
  assert.equal(await c.flushdb(), "OK");
  assert.equal(await c.msetnx({ a: "1", b: "2" }), 1);
  assert.deepEqual(await c.multi().incr("a").rename("b", "c").exec(), [[null, 2], [null, "OK"]]);
  await c.watch("a", "c");
  await other.incr("c");
  assert.equal(await c.multi().set("a", "0").set("c", "0").exec(), null);
  assert.deepEqual(await c.pipeline().get("a").mget("b", "c").exec(), [[null, "2"], [null, [null, "3"]]]);
  assert.deepEqual((await c.scanStream({ count: 1 }).toArray()).flat(), ["a", "c"]);
  assert.equal((await c.time()).length, 2);
  await assert.rejects(c.eval("return 1", 0), /unknown command/);
  await Promise.all([c.quit(), other.quit()]);
}

/** @type {Record<string, (url: string) => Promise<void>>} */
const tests = { keyv: testKeyv, redis: testNodeRedis, ioredis: testIoredis };
await tests[process.argv[2]](`redis://${process.argv[3]}`);
