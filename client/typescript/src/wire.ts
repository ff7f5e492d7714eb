// This module translates arguments into the paths, parameters and fields of the HTTP API.

import { stringifyJSON } from "./json.js";
import { wellFormed } from "./text.js";
import { pack, type Tuple } from "./tuple.js";

/** Text, bytes, or a tuple such as `["acme", 7]`. */
export type Key = string | Uint8Array | Tuple;
export type Value = string | Uint8Array;
/** A time of the cluster, such as "1798110186123.00001". Timestamps sort in the order of time. */
export type Timestamp = string;
/** A timestamp, a date, or a relative time such as "-15m". */
export type Time = Timestamp | Date;
/** The value of the first key field of a partitioned table. */
export type Partition = string | number | bigint;

/** The keys with a `prefix`, or those from `start` up to but excluding `end`. The default is all keys. */
export interface Span {
  prefix?: Key | undefined;
  start?: Key | undefined;
  end?: Key | undefined;
}

export interface RequestOptions {
  /** Ends the call with an AbortError. */
  signal?: AbortSignal | undefined;
  /** Replaces the client's `timeout` for this call, in milliseconds. */
  timeout?: number | undefined;
}

export interface ReadOptions extends RequestOptions {
  /** Reads the data as it was at this time. */
  at?: Time | undefined;
}

export interface WriteOptions extends RequestOptions {
  /** For an hour, equal writes with this key take effect once and return the same result. The default expires sooner. */
  idempotencyKey?: string | undefined;
}

export type Fields = Record<string, unknown>;

const localOptions = new Set(["signal", "timeout", "idempotencyKey"]);
const keyFields = new Set(["key", "home", "prefix", "start", "end", "after", "before"]);
const valueFields = new Set(["value", "payload"]);
const durationFields = new Set(["ttl", "delay", "wait", "visibilityTimeout", "resolved"]);

/** Returns options as fields. Unknown ones are passed on, so that the node refuses a misspelled option by name. */
export function fields(options: object): Fields {
  const out: Fields = {};
  for (const [option, value] of Object.entries(options) as [string, unknown][]) {
    if (value === undefined || localOptions.has(option)) continue;
    const name = option.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    if (durationFields.has(option)) out[name] = `${Math.ceil(atLeast(0, option, value))}ms`;
    else if (typeof value === "string") out[name] = wellFormed(value);
    else if (keyFields.has(option)) out[`${name}_base64`] = keyBytes(value as Key).toString("base64");
    else if (valueFields.has(option)) out[`${name}_base64`] = valueBytes(value as Value).toString("base64");
    else if (value instanceof Date) out[name] = value.toISOString();
    else out[name] = option === "partition" && value !== null ? String(value) : value;
  }
  return out;
}

/** Returns options as the query of a URL. */
export function parameters(options: object): string {
  const pairs = Object.entries(fields(options)).map(([name, value]) => {
    if (value === null) throw new TypeError(`${name} cannot be null`);
    return `${name}=${encodeURIComponent(name === "params" ? stringifyJSON(value) : String(value))}`;
  });
  return `?${pairs.join("&")}`;
}

/** Returns a name as one segment of a path. */
export function segment(name: string): string {
  if (typeof name !== "string" || name === "") throw new TypeError("a name must be a string that is not empty");
  return encodeURIComponent(wellFormed(name)).replace(/^\./, "%2E");
}

/** @internal */
export function keyBytes(key: Key): Buffer {
  if (Array.isArray(key)) return Buffer.from(pack(key));
  if (typeof key === "string" || key instanceof Uint8Array) return valueBytes(key);
  throw new TypeError(`a key must be a string, a Uint8Array or an array, not ${String(key)}`);
}

/** @internal Returns a copy, so that all attempts send the same bytes even if the caller reuses its buffer. */
export function valueBytes(value: Value): Buffer {
  if (typeof value === "string") return Buffer.from(wellFormed(value));
  if (value instanceof Uint8Array) return Buffer.from(value);
  throw new TypeError(`a value must be a string or a Uint8Array, not of type ${typeof value}; encode it as JSON`);
}

/** Returns a numeric option after checking it. */
export function atLeast(least: number, name: string, value: unknown): number {
  if (typeof value === "number" && value >= least) return value;
  throw new RangeError(`${name} must be a number of at least ${least}, not the ${typeof value} ${String(value)}`);
}

/** @internal Returns a field of a response that is either text or, under the name with _base64, bytes. */
export function dataOf(object: Fields, name: string): string | Buffer | undefined {
  const coded = object[`${name}_base64`];
  return typeof coded === "string" ? Buffer.from(coded, "base64") : (object[name] as string | undefined);
}
