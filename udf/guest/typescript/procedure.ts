// The transaction of a procedure or a view.

import type { Definition } from "./definition.js";
import { checkOptions, duration } from "./errors.js";
import { Format, host, native, toBase64 } from "./host.js";
import { keepTTL, scan, ttlOf, withCall } from "./keys.js";
import type { Call, Entry, Keys, PutOptions, Read, Span } from "./keys.js";
import type { Key } from "./tuple.js";

/** A view's snapshot. Code that takes one also accepts the transaction of a procedure. */
export interface ViewTx extends Call {
  /** The name of the calling user. It is empty in a cluster without permissions. */
  readonly caller: string;
  keyspace(name: string): ReadKeyspace;
  /** Runs an operation of an HTTP transaction on a table, a queue or a lock. */
  run<T>(operation: { op: string; [field: string]: unknown }): T;
}

/** A keyspace in a view. */
export interface ReadKeyspace<V = unknown> extends Pick<Keyspace<V>, "name" | "get" | "getMany" | "scan"> {
  readonly text: ReadKeyspace<string>;
  readonly bytes: ReadKeyspace<Uint8Array>;
}

/** A procedure's transaction. The node runs the procedure again after a conflict. */
export interface Tx extends ViewTx {
  keyspace(name: string): Keyspace;
  /** The default keyspace is "queues". */
  queue(name: string, keyspace?: string): Queue;
  /** Throws a Refusal unless the fencing token holds the lock. The default keyspace is "default". */
  requireLock(name: string, token: string | bigint, keyspace?: string): void;
  /** Calls a function on a key exactly once, after the commit. */
  send(keyspace: string, key: Key, name: string, argument?: unknown): void;
  /**
   * Calls a procedure of the app exactly once, `delay` milliseconds after the commit, and returns the ID of the call.
   * A procedure can name itself.
   */
  later<A>(procedure: Definition<"procedure", A, unknown>, argument: NoInfer<A>, options?: { delay?: number }): string;
  later(procedure: string, argument?: unknown, options?: { delay?: number }): string;
  /** Cancels a later call, unless it has already committed. */
  cancel(id: string): void;
}

export interface Queue {
  /** Adds a job, and returns its ID. A payload that is not a string or bytes is stored as JSON. `delay` is in milliseconds. */
  enqueue(payload: unknown, options?: { delay?: number }): string;
  /** Deletes a job, or throws a Refusal if its delivery has ended. */
  ack(receipt: string): void;
}

/** A keyspace in a transaction. Its values are JSON; `text` and `bytes` access them in other ways. */
export class Keyspace<V = unknown> implements Keys<V> {
  readonly name: string;
  private readonly format: Format;

  constructor(name: string, format: Format) {
    this.name = name;
    this.format = format;
  }

  get text(): Keyspace<string> {
    return new Keyspace(this.name, Format.text);
  }

  get bytes(): Keyspace<Uint8Array> {
    return new Keyspace(this.name, Format.bytes);
  }

  get<T extends V = V>(key: Key): Read<V, T> | undefined {
    return host.txGet(this.format, this.name, key, 0);
  }

  /** Reads a key that the procedure is going to write, so that other such transactions wait instead of conflicting. */
  getForUpdate<T extends V = V>(key: Key): Read<V, T> | undefined {
    return host.txGet(this.format, this.name, key, 1);
  }

  getMany<T extends V = V>(keys: readonly Key[]): (Read<V, T> | undefined)[] {
    return host.txGetMany(this.format, keys.flatMap((key) => [this.name, key]));
  }

  scan<T extends V = V>(span: Span & { reverse?: boolean } = {}): Generator<Entry<Read<V, T>>, void> {
    checkOptions(span, ["prefix", "start", "end", "limit", "reverse"]);
    const limit = Math.min(span.limit ?? 0, 2 ** 31 - 1);
    return scan(this.format, span, (start, end) => host.txScanOpen(this.name, start, end, limit, span.reverse ? 1 : 0));
  }

  put(key: Key, value: V, options?: PutOptions): void {
    const ttl = ttlOf(value, options);
    if (ttl === keepTTL) host.txWrite(this.format, this.name, key, value, 0, host.txExpiry(this.name, key));
    else host.txWrite(this.format, this.name, key, value, ttl, 0);
  }

  /** Adds to an integer at the commit, without a conflict. A missing key counts as 0. */
  add(key: Key, n: number | bigint): void {
    if (typeof n === "bigint" ? BigInt.asIntN(64, n) !== n : !Number.isSafeInteger(n)) {
      throw new TypeError(`add takes an integer of up to 64 bits, not the ${typeof n} ${n}`);
    }
    host.txAdd(this.name, key, BigInt(n));
  }

  delete(key: Key): void {
    host.txDelete(this.name, key);
  }
}

const run = <T>(operation: object): T => host.txDo(operation);

export const enqueue = native(
  "enqueue",
  (keyspace: string, queue: string, tx: Tx, payload: unknown, options?: { delay?: number }): string => {
    const content = payload instanceof Uint8Array ? { payload_base64: toBase64(payload) } : { payload };
    return tx.run<{ id: string }>({ op: "queue.enqueue", keyspace, queue, delay: delayOf(options), ...content }).id;
  },
);

function delayOf(options: { delay?: number } | undefined): string | undefined {
  if (options === undefined) return undefined;
  checkOptions(options, ["delay"]);
  return (options.delay ?? 0) <= 0 ? undefined : `${duration("delay", options.delay!)}ms`;
}

export const procedureTx: Tx = withCall<Tx>({
  get caller() {
    return host.caller(Format.text);
  },
  keyspace: (name) => new Keyspace(name, Format.json),
  queue: (queue, keyspace = "queues") => ({
    enqueue: enqueue.bind(undefined, keyspace, queue, procedureTx),
    ack: (receipt) => void run({ op: "queue.ack", keyspace, queue, receipt }),
  }),
  requireLock: (lock, token, keyspace = "default") => void run({ op: "lock.require", keyspace, lock, token: `${token}` }),
  send: (keyspace, key, name, argument) => void host.txSend(keyspace, key, name, argument),
  later(procedure: string | object, argument: unknown = null, options?: { delay?: number }) {
    const name = typeof procedure === "string" ? procedure : (procedure as { name?: string }).name;
    if (!name) throw new TypeError("later takes a procedure that the main file exports, or its name");
    const call = { op: "call.later", function: `:${name}`, argument, delay: delayOf(options) };
    return run<{ id: string }>(call)?.id; // the nodes of earlier releases return null
  },
  cancel: (id) => void run({ op: "call.cancel", id }),
  run,
});
