import { warn } from "./errors.js";
import type { Transport } from "./transport.js";
import { type Fields, fields, type Partition, type ReadOptions, segment, type Span, type Timestamp } from "./wire.js";

/** The records that a query or a join reads. */
export interface Source extends Span {
  /** An optional filter. To keep tenants apart, use `table.partition(value)`, which refuses undefined. */
  partition?: Partition | undefined;
  /** A condition, such as `total > $least`. It is code, so pass a user's input in the query's `params`. */
  where?: string | undefined;
  /** The names of the parts of a key. */
  key?: string | undefined;
  delimiter?: string | undefined;
  /** The fields of a binary value. */
  layout?: string | undefined;
}

export interface Join extends Source {
  /** The name of a keyspace or a table. */
  keyspace: string;
  as: string;
  on: string;
  left?: boolean;
}

/** The fields correspond to the flags of `locus query`. */
export interface Query extends Source, ReadOptions {
  /** The value of each `$name` in the expressions, including those of joins. They are encoded like a record. */
  params?: object | undefined;
  select?: readonly string[] | undefined;
  groupBy?: readonly string[] | undefined;
  aggregates?: readonly string[] | undefined;
  having?: string | undefined;
  /** The columns to sort by. */
  by?: string | undefined;
  /** The maximum number of rows. */
  top?: number | undefined;
  offset?: number | undefined;
  /** Leaves `matched` out of the result, so that `select` with `top` can stop early in the order of a key or an index. */
  noTotal?: boolean | undefined;
  joins?: readonly Join[] | undefined;
  /** A map function whose outputs are the records of the query. */
  map?: string | undefined;
  mapArgument?: unknown;
  mapVersion?: number | undefined;
  /** Returns the keys that are tuples in their text form. */
  tupleKeys?: boolean | undefined;
}

export interface QueryResult<Row = Fields> {
  /** One object for each row, with a property for each column. A string that is not UTF-8 is `{ base64 }`. */
  rows: Row[];
  columns: string[];
  timestamp: Timestamp;
  /** How many records were read, how many of them matched (absent with `noTotal`), and how many groups they formed. */
  records: number;
  matched: number;
  groups: number;
  /** The fields that no record has, with the most similar existing names. */
  missing?: { field: string; nearest?: string }[];
  /** The values that counted as missing because of their type. */
  skipped?: { expression: string; records: number; reason?: string }[];
  notes?: string[];
}

/** @internal */
export async function query<Row>(transport: Transport, source: string, options: Query): Promise<QueryResult<Row>> {
  type Response = Omit<QueryResult<unknown[]>, "columns"> & { columns: { name: string }[] };
  const body = fields({ ...options, joins: options.joins?.map(fields) });
  const result = await transport.json<Response>({ path: `/v1/query/${segment(source)}`, slow: true }, body, options);
  for (const { field, nearest } of result.missing ?? []) {
    warn(`no record has the field ${field}${nearest ? `; did you mean ${nearest}?` : ""}`);
  }
  for (const { expression, records, reason = "a value has the wrong type" } of result.skipped ?? []) {
    warn(`${expression} skipped ${records} of the records: ${reason}`);
  }
  result.notes?.forEach(warn);
  const columns = result.columns.map((column) => column.name);
  const rows = result.rows.map((cells) => Object.fromEntries(columns.map((name, i) => [name, cells[i]])) as Row);
  return { ...result, columns, rows };
}
