import { Entry, entryOf } from "./entry.js";
import { errorOf, hasCode } from "./errors.js";
import { stringifyJSON } from "./json.js";
import type { Lease } from "./lock.js";
import { Log } from "./log.js";
import { type Job, type Payload, payloadOf, type Queue } from "./queue.js";
import type { Received } from "./roundtrip.js";
import { Records, type Table, type TableTypes, type Undeclared } from "./table.js";
import type { Transport } from "./transport.js";
import { Turn } from "./turn.js";
import { sleep } from "./waiting.js";
import { type Fields, fields, type Key, type RequestOptions, type Span, type Value } from "./wire.js";

/** One run of a transaction's callback. Its reads see its own writes. It can have up to 1,000 operations. */
export class Transaction {
  readonly #log: Log;

  /** @internal */
  constructor(log: Log) {
    this.#log = log;
  }

  /** Returns a keyspace, given by name or as a handle, as this transaction sees it. */
  keyspace(keyspace: string | { readonly name: string } = "default"): TransactionKeyspace {
    return new TransactionKeyspace(this.#log, typeof keyspace === "string" ? keyspace : keyspace.name);
  }

  /** Returns a table as this transaction sees it. The callback can catch "duplicate" and "record_not_found". */
  table<T = Fields, S extends TableTypes = Undeclared<T>>(
    table: string | Table<T, S>,
  ): Records<T, unknown, unknown, S> {
    return new Records(table, (operations, write) => this.#log.evaluate(operations, write), () => this.#log.pin());
  }

  /** Adds a job if the transaction commits. The `delay` is in milliseconds. */
  enqueue({ keyspace, name }: Queue, payload: Payload, options?: { delay?: number }): void {
    this.#log.append(fields({ ...options, op: "queue.enqueue", keyspace, queue: name, payload: payloadOf(payload) }));
  }

  /** Acknowledges a job with the commit, so that its writes happen exactly once. It can fail with "not_owner". */
  async ack(job: Job): Promise<void> {
    const { keyspace, name } = job.queue;
    await this.#log.evaluate([{ op: "queue.ack", keyspace, queue: name, receipt: job.receipt }], true);
    this.#log.onCommit.push(() => job.settle());
  }

  /** Lets the transaction commit only while a token holds its lock. It can fail with "lock_not_held". */
  async require({ keyspace, name, token }: Pick<Lease, "keyspace" | "name" | "token">): Promise<void> {
    await this.#log.evaluate([{ op: "lock.require", keyspace, lock: name, token: String(token) }], false);
  }
}

/** A keyspace in `db.view` or a transaction, with the reading methods of a Keyspace. */
export class ReadKeyspace {
  readonly #read: (operations: Fields[]) => Promise<unknown[]>;
  readonly name: string;

  /** @internal */
  constructor(name: string, read: (operations: Fields[]) => Promise<unknown[]>) {
    this.#read = read;
    this.name = name;
  }

  async get(key: Key): Promise<string | undefined> {
    return (await this.getEntry(key))?.value;
  }

  async getBytes(key: Key): Promise<Uint8Array | undefined> {
    return (await this.getEntry(key))?.bytes;
  }

  async getJSON<T = unknown>(key: Key): Promise<Received<T> | undefined> {
    return (await this.getEntry(key))?.json<T>();
  }

  async getEntry(key: Key): Promise<Entry | undefined> {
    return (await this.getMany([key]))[0];
  }

  /** Reads several keys with one request. */
  async getMany(keys: readonly Key[]): Promise<(Entry | undefined)[]> {
    return (await this.#read(keys.map((key) => this.operation("get", { key })))).map(entryOf);
  }

  /** Reads a span with one request. A transaction conflicts with every write to the part that `limit` covers. */
  async *scan(options: Span & { limit?: number; reverse?: boolean } = {}): AsyncGenerator<Entry, void, undefined> {
    const { limit = 2 ** 31 - 1 } = options; // The node bounds the size of what a transaction reads.
    const [result] = await this.#read([this.operation("scan", { ...options, limit })]);
    for (const record of (result as { records: Fields[] }).records) yield new Entry(record);
  }

  /** @internal */
  protected operation(op: string, options: object): Fields {
    return fields({ ...options, op, keyspace: this.name });
  }
}

/** A keyspace in a transaction, with the methods of a Keyspace. Writes are sent later, so they return no promise. */
export class TransactionKeyspace extends ReadKeyspace {
  readonly #log: Log;

  /** @internal */
  constructor(log: Log, name: string) {
    super(name, (reads) => log.evaluate(reads, false));
    this.#log = log;
  }

  put(key: Key, value: Value, options?: { ttl?: number }): void {
    this.#log.append(this.operation("put", { ...options, key, value }));
  }

  putJSON(key: Key, value: unknown, options?: { ttl?: number }): void {
    this.put(key, stringifyJSON(value), options);
  }

  delete(key: Key): void {
    this.#log.append(this.operation("delete", { key }));
  }

  add(key: Key, by: number | bigint): void {
    this.#log.append(this.operation("add", { key, by }));
  }
}

export type Callback<T> = (tx: Transaction) => T | PromiseLike<T>;

/** @internal */
export async function transact<T>(transport: Transport, callback: Callback<T>, options: RequestOptions): Promise<T> {
  for (const name in options) {
    if (name !== "signal" && name !== "timeout") throw new TypeError(`a transaction has no option "${name}"`);
  }
  const retry = transport.retry({}, options);
  const turn = new Turn(transport.lines);
  for (let runs = 1; ; runs++) {
    retry.check();
    const began = performance.now();
    const log = new Log(transport, retry, turn);
    const [ending] = await Promise.allSettled([(async () => callback(new Transaction(log)))()]);
    try {
      await (ending.status === "fulfilled" ? log.commit() : log.validate()).finally(() => turn.leave());
    } catch (cause) {
      if (!hasCode(cause, "stale_read")) throw cause;
      // Different clients collide unless they are spread over several times the length of a run.
      const length = performance.now() - began;
      const pause = Math.random() * Math.min(1000, length * 2 ** runs);
      if (pause + length >= retry.left) {
        throw errorOf({ code: "conflict", message: `the transaction timed out after ${runs} conflicts` }, { cause });
      }
      await sleep(pause, ...retry.signals);
      continue;
    }
    if (ending.status === "rejected") throw ending.reason;
    return ending.value;
  }
}
