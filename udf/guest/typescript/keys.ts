// What a call on a key can do, and the parts of it that procedures share.

import { checkOptions, duration, refuseNull } from "./errors.js";
import { Format, host, toHex } from "./host.js";
import type { Received } from "./json.js";
import { bytesOf, type Key } from "./tuple.js";

export interface Entry<T> {
  key: string;
  value: T;
}

/** The keys with a prefix, from `start` on and before `end`. */
export interface Span {
  prefix?: Key;
  start?: Key;
  end?: Key;
  limit?: number;
}

export interface PutOptions {
  /** The time to live in milliseconds, or "keep" for the record's current expiry time. By default it never expires. */
  ttl?: number | "keep";
}

/** What a read of a T returns. Text and bytes have their own type V, and other values are JSON. */
export type Read<V, T> = unknown extends V ? Received<T> : T;

/** Reads values of type V. Reads see the call's own writes. */
export interface ReadKeys<V = unknown> {
  /** Returns undefined if the key does not exist. */
  get<T extends V = V>(key: Key): Read<V, T> | undefined;
  /** Reads up to 1,024 keys. */
  getMany<T extends V = V>(keys: readonly Key[]): (Read<V, T> | undefined)[];
  scan<T extends V = V>(span?: Span): Generator<Entry<Read<V, T>>, void>;
}

export interface Keys<V = unknown> extends ReadKeys<V> {
  put(key: Key, value: V, options?: PutOptions): void;
  delete(key: Key): void;
}

export interface Call {
  /** The key or group of the call, the first of several keys, or the home key of a procedure. */
  readonly key: string;
  /** The call's ID in hexadecimal, which is the same for a retry. */
  readonly id: string;
  /** The call's timestamp. `Date.now()` has its milliseconds. */
  readonly timestamp: bigint;
}

/** A read-only call. Its values are JSON; `text` and `bytes` read them in other ways. */
export interface ReadTx extends Call, ReadKeys {
  /** All keys of the call, in the caller's order. */
  readonly keys: readonly string[];
  readonly text: ReadKeys<string>;
  readonly bytes: ReadKeys<Uint8Array>;
}

/** A read-write call. Its writes commit together if the function returns. */
export interface WriteTx extends ReadTx, Keys {
  readonly text: Keys<string>;
  readonly bytes: Keys<Uint8Array>;
  /** Calls a function on another key exactly once, after this call has committed. */
  send(keyspace: string, key: Key, name: string, argument?: unknown): void;
}

export const keepTTL = -1;

/** Checks the arguments of a put, and returns its time to live as the ABI has it. */
export function ttlOf(value: unknown, options: PutOptions | undefined): number {
  if (value === undefined) throw new TypeError("put takes a key and a value, and the value is undefined");
  if (options === undefined) return 0;
  checkOptions(options, ["ttl"]);
  return options.ttl === undefined ? 0 : options.ttl === "keep" ? keepTTL : duration("ttl", options.ttl);
}

/** Decodes a record of a packed batch. If its value is not JSON, the error names its key. */
export function recordAt<T>(format: Format, batch: Uint8Array, offset: number): [string, T, number] {
  try {
    return host.record<T>(format, batch, offset);
  } catch (error) {
    if (error instanceof SyntaxError) {
      error.message = `key ${JSON.stringify(host.record(Format.bytes, batch, offset)[0])}: ${error.message}`;
    }
    throw error;
  }
}

/** Returns the bounds of a span, unless it is empty. An empty end is no bound. */
function boundsOf(span: Span): [Uint8Array, Uint8Array] | undefined {
  const prefix = bytesOf(span.prefix ?? "");
  let length = prefix.length;
  while (prefix[length - 1] === 255) length--;
  const next = prefix.slice(0, length);
  if (length > 0) next[length - 1]!++;
  const before = (key: Uint8Array, bound: Uint8Array): boolean => bound.length === 0 || toHex(key) < toHex(bound);
  let start = bytesOf(span.start ?? prefix);
  let end = bytesOf(span.end ?? next);
  if (toHex(start) < toHex(prefix)) start = prefix;
  if (end.length === 0 || !before(end, next)) end = next;
  return before(start, end) ? [start, end] : undefined;
}

export function* scan<T>(format: Format, span: Span, open: (start: Key, end: Key) => number): Generator<Entry<T>, void> {
  refuseNull(span);
  const bounds = boundsOf(span);
  let left = span.limit ?? Infinity;
  if (!(left >= 0)) throw new TypeError(`limit must be 0 or more, not ${left}`);
  if (!bounds || left <= 0) return;
  const handle = open(...bounds);
  try {
    for (let batch; left > 0 && (batch = host.scanNext(Format.bytes, handle)).length > 0; ) {
      for (let at = 0; left > 0 && at < batch.length; left--) {
        const record = recordAt<T>(format, batch, at);
        at = record[2];
        yield { key: record[0], value: record[1] };
      }
    }
  } finally {
    host.scanClose(handle);
  }
}

function keysOf<V>(format: Format): Keys<V> {
  return {
    get: (key) => host.get(format, key),
    getMany: (keys) => host.getMany(format, keys),
    scan(span = {}) {
      checkOptions(span, ["prefix", "start", "end", "limit"]);
      return scan(format, span, host.scanOpen);
    },
    put: (key, value, options) => void host.put(format, key, value, ttlOf(value, options)),
    delete: (key) => void host.delete(key),
  };
}

/** Each call has a heap of its own, so its state can be global. */
export const current: { key?: string; keys?: string[] | undefined } = {};

const call: Call & Pick<ReadTx, "keys"> = {
  get key() {
    return (current.key ??= host.key(Format.text));
  },
  get keys() {
    return current.keys ?? [call.key];
  },
  get id() {
    return toHex(host.callID(Format.bytes));
  },
  get timestamp() {
    return BigInt(host.timestamp());
  },
};

/** Gives an object the properties of the call. */
export const withCall = <T extends Call>(rest: Omit<T, keyof typeof call>): T => Object.setPrototypeOf(rest, call) as T;

export const writeTx = withCall<WriteTx>({
  ...keysOf<unknown>(Format.json),
  text: keysOf(Format.text),
  bytes: keysOf(Format.bytes),
  send: (keyspace, key, name, argument) => void host.send(keyspace, key, name, argument),
});
