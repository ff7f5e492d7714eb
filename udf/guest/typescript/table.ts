import { checkOptions, duration } from "./errors.js";
import { operate, type Tx, type ViewTx } from "./procedure.js";

type Field = string | number | bigint | boolean | Date | null;

/** The values of a key's fields. A single value needs no array. */
type Fields = Field | readonly Field[];

/** A JSON merge patch: null removes a field, and objects are merged. */
type Patch<T> = T extends readonly unknown[] ? T : T extends object ? { [K in keyof T]?: Patch<T[K]> | null } : T;

interface WriteOptions {
  /** The time to live in milliseconds. */
  ttl?: number;
}

/** Selects records in the order of the primary key or an index. The bounds apply to the field after those in `equal`. */
export interface ListOptions {
  index?: string;
  equal?: readonly Field[];
  from?: Field;
  after?: Field;
  through?: Field;
  before?: Field;
  reverse?: boolean;
  limit?: number;
  /** The number of records to skip before the first page. */
  offset?: number;
  /** The `next` of the previous page. */
  cursor?: string | undefined;
}

function fields(key: Fields): readonly Field[] {
  if (typeof key !== "object" && key !== undefined) return [key];
  const all = (Array.isArray(key) ? key : [key]) as Field[];
  const missing = all.indexOf(undefined as never);
  if (missing >= 0) throw new TypeError(`field ${missing + 1} of the key is undefined`);
  return all;
}

function ttl(options: WriteOptions | undefined): string | undefined {
  if (options === undefined) return undefined;
  checkOptions(options, ["ttl"]);
  return options.ttl === undefined ? undefined : `${duration("ttl", options.ttl)}ms`;
}

/** A table with records of type T. Its writes also update its indexes, and throw a Refusal for a duplicate. */
export class Table<T> {
  readonly name: string;

  constructor(name: string) {
    this.name = name;
  }

  /** Returns the record with a primary key or, with `index`, with these values in a unique index. */
  get(tx: ViewTx, key: Fields, options?: { index?: string }): T | undefined {
    if (options !== undefined) checkOptions(options, ["index"]);
    return operate(tx)<T | null>("op", "table.get", "table", this.name, "key", fields(key), "index", options?.index) ?? undefined;
  }

  /** Returns what `get` does for each key. Primary keys are read together. */
  getMany(tx: ViewTx, keys: readonly Fields[], options: { index?: string } = {}): (T | undefined)[] {
    checkOptions(options, ["index"]);
    const records = tx.run<(T | null)[]>({ op: "table.get_many", table: this.name, keys: keys.map(fields), index: options.index });
    return records.map((record) => record ?? undefined);
  }

  /** Returns the number of records that `scan` would yield. */
  count(tx: ViewTx, options: Omit<ListOptions, "reverse" | "offset" | "cursor"> = {}): number {
    if (options.limit === 0) return 0;
    return tx.run({ ...options, op: "table.count", table: this.name, equal: fields(options.equal ?? []) });
  }

  /** Adds a record whose primary key is not taken. */
  insert(tx: Tx, record: T, options?: WriteOptions): void {
    operate(tx)("op", "table.insert", "table", this.name, "record", record, "ttl", ttl(options));
  }

  /** Adds or replaces a record. */
  put(tx: Tx, record: T, options?: WriteOptions): void {
    operate(tx)("op", "table.put", "table", this.name, "record", record, "ttl", ttl(options));
  }

  /** Changes some fields, and returns the new record. It throws a Refusal if there is none. */
  update(tx: Tx, key: Fields, set: Patch<T>, options?: WriteOptions): T {
    return operate(tx)("op", "table.update", "table", this.name, "key", fields(key), "set", set, "ttl", ttl(options));
  }

  /** Returns whether there was a record. */
  delete(tx: Tx, key: Fields): boolean {
    return operate(tx)("op", "table.delete", "table", this.name, "key", fields(key));
  }

  /** Returns one page. `next` is set if more records may follow. */
  list(tx: ViewTx, options: ListOptions = {}): { records: T[]; next?: string } {
    return tx.run({ ...options, op: "table.list", table: this.name, equal: fields(options.equal ?? []) });
  }

  /** Returns the records of all pages, up to `limit`. */
  *scan(tx: ViewTx, options: ListOptions = {}): Generator<T, void> {
    for (let left = options.limit ?? Infinity, cursor = options.cursor; left > 0; ) {
      const page = this.list(tx, { ...options, cursor, limit: Math.min(left, 100) });
      yield* page.records;
      left -= page.records.length;
      if (!(cursor = page.next)) return;
    }
  }
}
