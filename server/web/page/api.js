// The requests to the node's HTTP API (docs/reference/http.md). The browser adds the viewer's credentials, and the API
// enforces the viewer's permissions. These are all requests that the page makes for records, and none can write.

import { encode, fromBase64, toBase64 } from "./bytes.js";
import { bytes } from "./text.js";

/** @typedef {import("./scope.js").Scope} Scope */
/** @typedef {{key: Uint8Array, tuple?: string, value: Uint8Array, timestamp: string, expires?: string | null}} Item */

const maxAnswer = 8e6; // characters of an answer that the page holds

/**
 * ask fetches a path that is relative to the page. The page's own URL may have a user and a password, with which fetch
 * refuses a URL. The browser sends them anyway.
 * @type {(path: string, init: RequestInit) => Promise<Response>}
 */
export const ask = (path, init) => fetch(new URL(path, location.origin + location.pathname), init);

/** Requests lets each request cancel the one before it, so that a late answer never replaces a newer one. */
export class Requests {
  #current = new AbortController();

  /** next cancels the request that is under way, and returns the signal for another one. */
  next() {
    this.#current.abort();
    this.#current = new AbortController();
    return this.#current.signal;
  }
}

/**
 * request returns a successful answer, or throws an error with the API's message.
 * @type {(path: string, init: RequestInit) => Promise<Response>}
 */
async function request(path, init) {
  const answer = await ask(`v1/${path}`, { cache: "no-store", ...init }).catch((cause) => {
    throw new Error(`The node at ${location.host} does not answer.`, { cause });
  });
  if (answer.ok) return answer;
  const problem = await answer.json().catch(() => null);
  // Without the API's own error, the answer is that of a proxy.
  throw new Error(problem?.code ? problem.message
    : `The HTTP API is not available at this address (status ${answer.status}), and the dashboard cannot read records without it.`);
}

/**
 * readText reads an answer to its end, or until it is longer than maxAnswer. Then it stops the transfer.
 * @param {Response} answer
 */
async function readText(answer) {
  const reader = answer.body?.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  while (reader) {
    const { value } = await reader.read().catch((cause) => {
      throw new Error("The request failed after a part of its answer had arrived.", { cause });
    });
    if (value === undefined) break;
    text += value;
    if (text.length > maxAnswer) {
      await reader.cancel();
      return { text, complete: false };
    }
  }
  return { text, complete: true };
}

/** @type {(scope: Scope) => Record<string, string>} */
const prefixOf = (scope) => ({ [scope.tuple ? "prefix_tuple" : "prefix_base64"]: scope.tuple || toBase64(scope.prefix) });

/**
 * scanRecords returns up to limit records behind a key, or fewer if they are large.
 * @type {(scope: Scope, after: Uint8Array | undefined, limit: number, signal: AbortSignal) => Promise<{items: Item[], more: boolean}>}
 */
export async function scanRecords(scope, after, limit, signal) {
  const parameters = new URLSearchParams({ ...prefixOf(scope), limit: String(limit + 1), tuple_keys: "true" });
  if (after) parameters.set("after_base64", toBase64(after));
  const { text, complete } = await readText(await request(`kv/${encodeURIComponent(scope.keyspace)}?${parameters}`, { signal }));
  const lines = text.split("\n").slice(0, -1);
  const records = lines.slice(0, limit).map((line) => JSON.parse(line));
  const tuples = records.every((r) => r.key !== undefined || r.key_tuple); // a few of any binary keys are tuples by chance
  const items = records.map((r) => {
    return {
      tuple: tuples ? r.key_tuple : undefined,
      key: r.key === undefined ? fromBase64(r.key_base64) : encode(r.key),
      value: r.value === undefined ? fromBase64(r.value_base64) : encode(r.value),
      timestamp: r.timestamp, expires: r.expires,
    };
  });
  return { items, more: lines.length > limit || !complete };
}

/** @type {(keyspace: string, key: Uint8Array, signal: AbortSignal) => Promise<Item>} */
export async function getRecord(keyspace, key, signal) {
  const answer = await request(`kv/${encodeURIComponent(keyspace)}?${new URLSearchParams({ key_base64: toBase64(key) })}`, { signal });
  return {
    key, value: new Uint8Array(await answer.arrayBuffer()),
    timestamp: /[\d.]+/.exec(answer.headers.get("ETag") ?? "")?.[0] ?? "0", expires: answer.headers.get("Locus-Expires"),
  };
}

/**
 * runQuery returns the result as JSON text, in which the numbers still have all their digits.
 * @type {(scope: Scope, query: object, signal: AbortSignal) => Promise<string>}
 */
export async function runQuery(scope, query, signal) {
  const { text, complete } = await readText(await request(`query/${encodeURIComponent(scope.keyspace)}`, {
    method: "POST", headers: { "Content-Type": "application/json" }, signal,
    body: JSON.stringify({ ...query, ...prefixOf(scope), tuple_keys: true }),
  }));
  if (!complete) throw new Error(`The result is larger than ${bytes(maxAnswer)}. Ask for fewer rows with Top, or use locus query.`);
  return text;
}

/**
 * @typedef {Record<"connections" | "requests_per_second" | "queries" | "calls" | "watches" | "holds" | "jobs", number> & {name: string}} Owner
 * @typedef {{id: string, owner: string, started: string, address?: string, keyspace?: string, what?: string, detail?: string, requests?: number}} Activity
 */

/** @type {(limit: number) => Promise<{owners: Owner[], activities: Activity[], truncated: boolean, missing: string[]}>} */
export const listActivity = async (limit) => (await request(`activity?limit=${limit}`, { signal: AbortSignal.timeout(15000) })).json();

/** @type {(what: string, limit?: number) => Promise<Record<string, any>>} */
export const listAll = async (what, limit) => (await request(limit ? `${what}?limit=${limit}` : what, { signal: AbortSignal.timeout(15000) })).json();

/**
 * describeApp returns app.json: the state of an app or, without a name, the names of all apps.
 * @type {(name: string) => Promise<any>}
 */
export async function describeApp(name) {
  const answer = await ask(`app.json?${new URLSearchParams({ name })}`, { signal: AbortSignal.timeout(15000) });
  if (!answer.ok) throw new Error((await answer.text()).trim());
  return answer.json();
}

/**
 * tablePage returns the JSON text of some records of a table, and the cursor of the next page.
 * @type {(name: string, cursor: string, signal: AbortSignal) => Promise<string>}
 */
export async function tablePage(name, cursor, signal) {
  const parameters = new URLSearchParams({ limit: "50", ...(cursor && { cursor }) });
  return (await request(`tables/${encodeURIComponent(name)}/records?${parameters}`, { signal })).text();
}
