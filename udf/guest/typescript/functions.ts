// Defines the functions that are called once for each request. They may be async, but nothing in the SDK needs `await`.

import { changeOf, type Change, type EncodedChange } from "./change.js";
import { Defined, split, type Definition, type Kind, type Options, type ProcedureOptions, type ViewOptions } from "./definition.js";
import { writeTx, type ReadTx, type WriteTx } from "./keys.js";
import { procedureTx, type Tx, type ViewTx } from "./procedure.js";

type Body<T, A, R> = (tx: T, argument: A) => R | Promise<R>;
type AnyBody = Body<never, never, unknown>;

/** A caller without an argument sends null. If the parameter at a position has a default value, that value applies. */
function orDefault<A>(argument: A, f: { length: number }, position: number): A {
  return (argument === null && f.length <= position ? undefined : argument) as A;
}

function define<K extends Kind>(kind: K, options: ProcedureOptions, body: AnyBody): Defined<K> {
  if (typeof body !== "function") throw new TypeError("a definition takes its options first, and then a function");
  const hasKeyspaces = kind === "procedure" || kind === "view";
  const tx = (hasKeyspaces ? procedureTx : writeTx) as never;
  const defined = new Defined(kind, options, (argument) => body(tx, orDefault(argument, body, 1)));
  if (hasKeyspaces && !defined.lines.some((line) => /^(table|keyspace) /.test(line))) {
    throw new TypeError(`the options of a ${kind} must have tables, keyspaces or readKeyspaces`);
  }
  return defined;
}

/** Defines a function that only computes. It has no keys and no clock, and runs on any node. */
export function pure<A = void, R = void>(body: (argument: A) => R | Promise<R>): Definition<"pure", A, R> {
  if (typeof body !== "function") throw new TypeError("pure takes only a function");
  return new Defined("pure", {}, (argument) => body(orDefault(argument, body, 0)));
}

/** Defines a function that reads the key, the group or the keys that it is called on. */
export function readOnly<A = void, R = void>(body: Body<ReadTx, A, R>): Definition<"read-only", A, R>;
export function readOnly<A = void, R = void>(options: Options, body: Body<ReadTx, A, R>): Definition<"read-only", A, R>;
export function readOnly(first: object, second?: AnyBody): object {
  return define("read-only", ...split(first, second));
}

/** Defines a function that reads and writes the key, the group or the keys that it is called on, exactly once. */
export function readWrite<A = void, R = void>(body: Body<WriteTx, A, R>): Definition<"read-write", A, R>;
export function readWrite<A = void, R = void>(options: Options, body: Body<WriteTx, A, R>): Definition<"read-write", A, R>;
export function readWrite(first: object, second?: AnyBody): object {
  return define("read-write", ...split(first, second));
}

/** Defines a transaction over the tables and keyspaces in its options. */
export function procedure<A = void, R = void>(options: ProcedureOptions, body: Body<Tx, A, R>): Definition<"procedure", A, R> {
  return define("procedure", options, body);
}

/** Defines a function that reads one snapshot of the tables and keyspaces in its options. Clients can subscribe to it. */
export function view<A = void, R = void>(options: ViewOptions, body: Body<ViewTx, A, R>): Definition<"view", A, R> {
  return define("view", options, body);
}

/** Defines the function of a trigger, which can access the group of the changed key and send messages. */
export function trigger<T>(body: Body<WriteTx, Change<T>, void>): Definition<"read-write", never, void>;
/** Defines the function of a trigger as a procedure. */
export function trigger<T>(options: ProcedureOptions, body: Body<Tx, Change<T>, void>): Definition<"procedure", never, void>;
export function trigger(first: object, second?: Body<never, Change<never>, void>): object {
  const [options, body] = split(first, second);
  return define(second ? "procedure" : "read-write", options, (tx, change: EncodedChange) => body(tx, changeOf(change)));
}
