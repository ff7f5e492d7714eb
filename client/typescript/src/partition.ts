import { type Query, query, type QueryResult } from "./query.js";
import type { Transport } from "./transport.js";
import { Watch, type WatchOptions } from "./watch.js";
import type { Fields, Partition } from "./wire.js";

/** One partition of a table, or of all tables in a keyspace. */
export class PartitionView {
  readonly #transport: Transport;
  readonly #source: string;
  readonly #partition: Partition;

  /** @internal */
  constructor(transport: Transport, source: string, partition: Partition) {
    if ((partition ?? "") === "") throw new TypeError("a partition must not be undefined, null or empty");
    this.#transport = transport;
    this.#source = source;
    this.#partition = partition;
  }

  /** Runs a query on the partition. Joined tables of the same keyspace default to the same partition. */
  query<Row = Fields>(options: Omit<Query, "partition">): Promise<QueryResult<Row>> {
    return query(this.#transport, this.#source, { ...options, partition: this.#partition });
  }

  /** Starts a watch. Once the promise has resolved, the watch reports every later write to the partition. */
  watch(options?: Omit<WatchOptions, "partition">): Promise<Watch> {
    return Watch.open(this.#transport, this.#source, { ...options, partition: this.#partition });
  }
}
