// Seat reservations on the HTTP API of Locus, with the built-ins of Node 20 alone.
//
// Customers compete for groups of seats in transactions, while a watch keeps a seat map in memory up to date.
// Usage: node seats.mjs [URL]. LOCUS_TOKEN is sent as the token if it is set.

import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

const url = process.argv[2] ?? "http://localhost:27400";
const keyspace = "theater-seats";
const temporary = [429, 503, 504];

/** @typedef {{key: string, value: string, timestamp: string}} LocusRecord */
/** @typedef {{name: string, data: LocusRecord}} WatchEvent A delete has no value, and other events have no key. */

/** An error that the node has reported. */
class LocusError extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(`${status}: ${message}`);
    this.status = status;
  }
}

/**
 * Sends a request, and returns the response before its body is read.
 * @param {string} method
 * @param {string} path
 * @param {Record<string, string>} headers
 * @param {unknown} [body]
 * @returns {Promise<Response>}
 */
async function send(method, path, headers, body) {
  const token = process.env.LOCUS_TOKEN;
  const response = await fetch(`${url}/v1/${path}`, {
    method,
    headers: token ? { ...headers, Authorization: `Bearer ${token}` } : headers,
    body: JSON.stringify(body),
  });
  if (!response.ok) throw new LocusError(response.status, (await response.text()).trim());
  return response;
}

/**
 * Sends a request, and returns its decoded response.
 * @param {string} method
 * @param {string} path
 * @param {unknown} [body]
 * @returns {Promise<any>}
 */
async function call(method, path, body) {
  const response = await send(method, path, { "Content-Type": "application/json" }, body);
  return JSON.parse((await response.text()) || "null");
}

/**
 * Yields the fields of each complete event. A comment has a field without a name.
 * @param {Response} response
 * @returns {AsyncGenerator<Record<string, string>>}
 */
async function* parseEvents(response) {
  let rest = "";
  for await (const text of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const blocks = (rest + text).split("\n\n");
    rest = blocks.pop() ?? "";
    for (const block of blocks) {
      yield Object.fromEntries(block.split("\n").map((line) => line.split(/: (.*)/s, 2)));
    }
  }
}

/**
 * Yields the events of a watch. Whenever the stream breaks, it resumes after the last one.
 * @param {Record<string, string>} options
 * @returns {AsyncGenerator<WatchEvent>}
 */
async function* watch(options) {
  const path = `watch/${keyspace}?${new URLSearchParams(options)}`;
  let lastID = "";
  for (;;) {
    try {
      const response = await send("GET", path, { Accept: "text/event-stream", "Last-Event-ID": lastID });
      for await (const event of parseEvents(response)) {
        if (!event.event) continue;
        const data = JSON.parse(event.data);
        if (event.event === "failure") throw new LocusError(data.status, data.message);
        lastID = event.id;
        yield { name: event.event, data };
      }
    } catch (error) {
      // fetch reports a broken connection as a TypeError.
      if (!(error instanceof TypeError || (error instanceof LocusError && temporary.includes(error.status)))) throw error;
      console.error(`reconnecting: ${error.message}`);
    }
    await sleep(250);
  }
}

/** A copy of all reservations in memory. */
class SeatMap {
  /** @type {Map<string, string>} */
  owners = new Map();
  changes = 0;
  #events = watch({ existing: "true", resolved: "100ms" });

  /**
   * Applies changes until the map has all of those up to a timestamp.
   * @param {string} timestamp
   */
  async catchUp(timestamp) {
    for (;;) {
      const { name, data } = /** @type {WatchEvent} */ ((await this.#events.next()).value);
      if (name === "resolved" && data.timestamp >= timestamp) return;
      if (name === "put") this.owners.set(data.key, JSON.parse(data.value).customer);
      if (name === "delete") this.owners.delete(data.key);
      if (data.key) this.changes++;
    }
  }

  async close() {
    await this.#events.return(undefined);
  }

  toString() {
    return [...this.owners].map(([seat, customer]) => `${seat}=${customer}`).sort().join(" ");
  }
}

/**
 * Reserves all of the seats or none, and returns the timestamp of the reservation, or "" if there is none.
 * @param {string} customer
 * @param {string[]} seats
 * @returns {Promise<string>}
 */
async function reserve(customer, seats) {
  /** @type {{succeeded: boolean, timestamp?: string, results: (LocusRecord | null)[]}} */
  const outcome = await call("POST", "txn", {
    keyspace,
    if: seats.map((key) => ({ key, exists: false })),
    then: seats.map((key) => ({ op: "put", key, value: JSON.stringify({ customer }) })),
    else: seats.map((key) => ({ op: "get", key })),
  });
  const taken = outcome.results.flatMap((record) => record?.key ?? []);
  console.log(outcome.succeeded ? `${customer} has ${seats.join(" ")}` : `${customer} is too late for ${taken.join(" ")}`);
  return outcome.timestamp ?? "";
}

/**
 * Frees those of the seats that belong to a customer.
 * @param {string} customer
 * @param {string[]} seats
 */
async function cancel(customer, seats) {
  for (;;) {
    /** @type {{records: (LocusRecord | null)[]}} */
    const { records } = await call("POST", `get/${keyspace}`, { keys: seats });
    const own = records.flatMap((record) => (record && JSON.parse(record.value).customer === customer ? record : []));
    const { succeeded } = await call("POST", "txn", {
      keyspace,
      if: own.map(({ key, timestamp }) => ({ key, timestamp })),
      then: own.map(({ key }) => ({ op: "delete", key })),
    });
    if (succeeded) {
      console.log(`${customer} gives back ${own.map(({ key }) => key).join(" ")}`);
      return;
    }
  }
}

await call("PUT", `keyspaces/${keyspace}`, { split_at: ["B"] });
const map = new SeatMap();
try {
  await map.catchUp(await reserve("ann", ["A1", "A2", "B1"]));
  console.log(`map: ${map}`);

  await reserve("bob", ["B1", "B2"]);
  await cancel("ann", ["B1", "B2"]);
  await map.catchUp(await reserve("bob", ["B1", "B2"]));
  console.log(`map: ${map}, after ${map.changes} changes`);

  /** @type {{rows: [string, number][]}} */
  const { rows } = await call("POST", `query/${keyspace}`, { group_by: ["customer"] });
  console.log(`seats: ${rows.map((row) => row.join(" ")).join(", ")}`);
} finally {
  await map.close();
  await call("DELETE", `keyspaces/${keyspace}`);
}
