/** The data that a request is about. */
export interface Home {
  /** A keyspace or an app, or the name of one of its tables or functions, such as "tickets:seats". */
  name: string;
  /** A partition or a key. Of a tuple, the first value counts. */
  key?: unknown;
  /** The argument of a function, which names the partition if the function is of a partitioned app. */
  argument?: unknown;
}

const maxHints = 10_000;

/**
 * Remembers which stores hold the leases of keyspaces and partitions. A node names the leaseholder only if it has
 * passed a request on. Each such hint also becomes the guess for the rest of its keyspace, so a keyspace in one range
 * needs a single hint, and one in many ranges needs at most one for each partition. A wrong guess only costs a hop.
 */
export class Hints {
  readonly #stores = new Map<string, string>();
  /** For a function of a partitioned app, the path to the partition in its argument. */
  readonly #fields = new Map<string, string[]>();

  storeOf(home: Home): string | undefined {
    const keyspace = keyspaceOf(home);
    return this.#stores.get(keyspace + this.#partitionOf(home)) ?? this.#stores.get(keyspace);
  }

  learn(home: Home, store: string, field: string | undefined): void {
    if (this.#stores.size >= maxHints) this.#stores.clear();
    if (field) this.#fields.set(home.name, decodeURIComponent(field).split("."));
    const keyspace = keyspaceOf(home);
    this.#stores.set(keyspace, store).set(keyspace + this.#partitionOf(home), store);
  }

  forget(store: string): void {
    for (const [key, hinted] of this.#stores) if (hinted === store) this.#stores.delete(key);
  }

  #partitionOf({ name, key, argument }: Home): string {
    let value: unknown = Array.isArray(key) ? key[0] : key;
    value ??= this.#fields.get(name)?.reduce((object, field) => (object as Record<string, unknown>)?.[field], argument);
    return value === undefined || typeof value === "object" ? "" : `:${String(value).slice(0, 100)}`;
  }
}

function keyspaceOf({ name }: Home): string {
  const end = name.indexOf(":");
  return end < 0 ? name : name.slice(0, end);
}
