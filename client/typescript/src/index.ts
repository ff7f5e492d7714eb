/// <reference lib="esnext.disposable" preserve="true" />

// The Node.js client of Locus. Start reading at client.ts. The handles that it returns build requests with wire.ts,
// and transport.ts sends them: attempt.ts is one HTTP exchange, and retry.ts decides what follows its failure.

export { Locus } from "./client.js";
export type { LocusOptions } from "./config.js";
export { Decimal } from "./decimal.js";
export type { Content, Entry } from "./entry.js";
export { AbortError, ConditionError, DuplicateError, FunctionError, LocusError, UnavailableError } from "./errors.js";
export type { Outcome } from "./errors.js";
export type { App, CallOptions, Definition, Functions, RunOptions, ViewOptions } from "./functions.js";
export { parseJSON, stringifyJSON } from "./json.js";
export type { DeleteOptions, Keyspace, KeyspaceOptions, PutOptions, ScanOptions } from "./keyspace.js";
export type { Lease, LockOptions } from "./lock.js";
export type { PartitionView } from "./partition.js";
export type { Join, Query, QueryResult } from "./query.js";
export type { DeadLetter, DeliveryOptions, Job, Payload, Queue, QueueCounts } from "./queue.js";
export type { Received, Sent } from "./roundtrip.js";
export type { SubscribeOptions, Subscription } from "./subscription.js";
export type { FieldValue, Page, Patch, ReadRecords, Records, Selection, Table, TableDefinition, TableKey } from "./table.js";
export type { Tables, TableTypes } from "./table.js";
export type { ReadKeyspace, Transaction, TransactionKeyspace } from "./transaction.js";
export { type Element, Float, pack, type Tuple, unpack, UUID } from "./tuple.js";
export type { View } from "./view.js";
export type { Change, Watch, WatchOptions } from "./watch.js";
export type { Key, Partition, ReadOptions, RequestOptions, Span, Time, Timestamp, Value, WriteOptions } from "./wire.js";
export type { Handler, Worker, WorkerOptions } from "./worker.js";
