import { UnavailableError } from "./errors.js";
import { parseJSON, stringifyJSON } from "./json.js";
import { ReadRecords, type Table, type TableTypes, type Undeclared } from "./table.js";
import { ReadKeyspace } from "./transaction.js";
import type { Transport } from "./transport.js";
import { type Fields, fields, type ReadOptions, type Timestamp } from "./wire.js";

const maxReads = 1000; // of one request

/** A call of a reading method. Its operations are kept as JSON text, so the caller may change its arguments later. */
interface Call {
  reads: string[];
  resolve(results: unknown[]): void;
  reject(error: unknown): void;
}

/** The snapshot of `db.view`. It sends one request at a time, which concurrent reads share. */
export class View {
  readonly #transport: Transport;
  readonly #options: ReadOptions;
  readonly #waiting: Call[] = []; // including those that are being sent

  /** @internal */
  constructor(transport: Transport, options: ReadOptions) {
    this.#transport = transport;
    this.#options = { ...options };
  }

  /** Returns a keyspace, given by name or as a handle, as of the snapshot. */
  keyspace(keyspace: string | { readonly name: string } = "default"): ReadKeyspace {
    return new ReadKeyspace(typeof keyspace === "string" ? keyspace : keyspace.name, (reads) => this.#read(reads));
  }

  /** Returns a table as of the snapshot. */
  table<T = Fields, S extends TableTypes = Undeclared<T>>(table: string | Table<T, S>): ReadRecords<T, unknown, S> {
    return new ReadRecords(table, (reads) => this.#read(reads));
  }

  #read(reads: Fields[]): Promise<unknown[]> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ reads: reads.map(stringifyJSON), resolve, reject });
      if (this.#waiting.length === 1) setImmediate(() => void this.#sendWaiting());
    });
  }

  async #sendWaiting(): Promise<void> {
    const calls = this.#waiting.slice(0, maxReads);
    await this.#send(calls);
    this.#waiting.splice(0, calls.length);
    if (this.#waiting.length > 0) setImmediate(() => void this.#sendWaiting());
  }

  /**
   * Settles the calls with one request. If the node refuses that request, each call is sent again in a request of its
   * own, so that only the calls at fault fail.
   */
  async #send(calls: Call[]): Promise<void> {
    type Response = { timestamp: Timestamp; results: unknown[] };
    try {
      const body = { ...fields(this.#options), reads: calls.flatMap((call) => call.reads).map(parseJSON) };
      const { timestamp, results } = await this.#transport.json<Response>({ path: "/v1/view" }, body, this.#options);
      this.#options.at = timestamp;
      for (const call of calls) call.resolve(results.splice(0, call.reads.length));
    } catch (error) {
      for (const call of calls) {
        if (calls.length === 1 || error instanceof UnavailableError) call.reject(error);
        else await this.#send([call]);
      }
    }
  }
}
