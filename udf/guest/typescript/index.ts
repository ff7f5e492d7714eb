// The SDK for functions in TypeScript and JavaScript. Each function that the project's main file exports is registered
// under the name of its export. See docs/guide/typescript.md.

export { Decimal } from "./decimal.js";
export { FunctionError, Refusal } from "./errors.js";
export { json, type Declared, type FieldType } from "./fields.js";
export { migration, procedure, pure, readOnly, readWrite, schedule, trigger, view } from "./functions.js";
export type { Change } from "./change.js";
export type { AppOptions, Definition, Options, ProcedureOptions, ViewOptions } from "./definition.js";
export type { Arriving, Received, Sent } from "./json.js";
export type { Entry, Keys, PutOptions, ReadKeys, ReadTx, Span, WriteTx } from "./keys.js";
export type { Keyspace, Queue, ReadKeyspace, Tx, ViewTx } from "./procedure.js";
export { map, range } from "./span.js";
export type { Columns, Reducer, Row } from "./span.js";
export { counter, queue, table, type TableDefinition } from "./app.js";
export type { ListOptions, RowOf, Table, TableTypes } from "./table.js";
export { pack, unpack } from "./tuple.js";
export type { Key, Tuple } from "./tuple.js";
