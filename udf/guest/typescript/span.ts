// Defines the functions that run over all records of a span.

import { Defined, escape, split, type Definition, type Options } from "./definition.js";
import { checkOptions } from "./errors.js";
import { Format, host } from "./host.js";
import type { Arriving } from "./json.js";
import { recordAt } from "./keys.js";

interface ColumnTypes {
  number: number | undefined;
  integer: number | bigint | undefined;
  string: string | undefined;
  boolean: boolean | undefined;
  json: unknown;
  key: string;
}

const manifestTypes = { number: "f64", integer: "i64", string: "string", boolean: "bool", json: "json", key: "key" };

/** The fields that a function reads, such as "origin.city", with their types. The type "key" is the record's key. */
export type Columns = Record<string, keyof ColumnTypes>;

/** A field that is missing, null or of another type is undefined. */
export type Row<C extends Columns> = { [Name in keyof C]: ColumnTypes[C[Name]] };

type SpanOptions = Pick<Options, "reads" | "limits">;
/** With `columns`, the node extracts and caches the fields, which is several times as fast as parsing each value. */
type ByColumns<C extends Columns> = SpanOptions & { columns: C };
/** `format` says what a value is. The default is "json". */
type ByValues = SpanOptions & { format?: "json" | "text" | "bytes" };

/**
 * The steps of a range function. The accumulator is copied between nodes as by structuredClone, so it can have maps, sets
 * and bigints, but no methods. Use a Map for groups, because a plain object mistakes names such as "constructor".
 */
export interface Reducer<A, S, Item extends unknown[], R> {
  /** Returns an empty accumulator. It is called for each part of the span. */
  init: (argument: Arriving<A>) => S;
  /** Returns the accumulator with one more record. It may change the one that it gets. */
  add: (accumulator: NoInfer<S>, ...record: Item) => NoInfer<S>;
  merge: (accumulator: NoInfer<S>, other: NoInfer<S>) => NoInfer<S>;
  /** By default, the result is the accumulator. */
  result?: (accumulator: NoInfer<S>, argument: NoInfer<A>) => R;
}

/** A run of a range or map function in one instance. */
export interface Run {
  accumulator?: unknown;
  batch(bytes: Uint8Array): void;
  merge?(other: never): void;
  result?(): unknown;
}

/** A Visit gets a value, its key and the argument; or a row and the argument. */
type Visit = (value: never, second: never, third: never) => unknown;
type AnyReducer = Reducer<never, unknown, Parameters<Visit>, unknown>;
type AnyOptions = ByValues & { columns?: Columns };

function define(kind: "range" | "map", all: AnyOptions, start: (argument: never, over: (v: Visit) => Run["batch"]) => Run): object {
  const { columns = {}, format = "json", ...options } = all;
  if (!["json", "text", "bytes"].includes(format)) throw new TypeError(`the format "${format}" is not json, text or bytes`);
  const lines = Object.entries(columns).map(([path, type]) => {
    if (type in manifestTypes) return type === "key" ? type : `${manifestTypes[type]} ${escape(path)}`;
    throw new TypeError(`the type "${type}" of column ${path} is none of ${Object.keys(manifestTypes).join(", ")}`);
  });
  const [names, letters, code] = [Object.keys(columns), lines.map((line) => line[0]).join(""), Format[format]];
  const overRows = (visit: Visit, bytes: Uint8Array, argument: never): void => {
    const rows = host.rows(bytes, names, letters);
    for (let i = 0, n = rows.length; i < n; i++) visit(rows[i] as never, argument, argument);
  };
  const overValues = (visit: Visit, bytes: Uint8Array, argument: never): void => {
    for (let at = 0, end = bytes.length; at < end; ) {
      const record = recordAt<never>(code, bytes, at);
      at = record[2];
      visit(record[1], record[0] as never, argument);
    }
  };
  const over = names.length > 0 ? overRows : overValues;
  const defined = new Defined(kind, options, (given: unknown) => {
    const argument = (given ?? undefined) as never; // so that the default values of parameters apply
    return start(argument, (visit) => (bytes) => over(visit, bytes, argument));
  });
  defined.lines.push(...lines.map((line) => `column ${line}`));
  return defined;
}

/** Defines a function that reduces the records of a span to one result. */
export function range<S, T, A = void, R = S>(
  reducer: Reducer<A, S, [value: Arriving<T>, key: string, argument: Arriving<A>], R>,
): Definition<"range", A, R>;
export function range<const C extends Columns, S, A = void, R = S>(
  options: ByColumns<C>,
  reducer: Reducer<A, S, [row: Row<C>, argument: Arriving<A>], R>,
): Definition<"range", A, R>;
export function range<S, T, A = void, R = S>(
  options: ByValues,
  reducer: Reducer<A, S, [value: T, key: string, argument: Arriving<A>], R>,
): Definition<"range", A, R>;
export function range(first: object, second?: object): object {
  const [options, reducer] = split(first, second as AnyReducer | undefined);
  checkOptions(reducer, ["init", "add", "merge", "result"]);
  for (const step of ["init", "add", "merge"] as const) {
    if (typeof reducer[step] !== "function") throw new TypeError(`a range function needs the function "${step}"`);
  }
  const { init, add, merge, result = (accumulator) => accumulator } = reducer;
  const lost = (step: string): never => {
    throw new TypeError(`${step} must return the accumulator`);
  };
  return define("range", options, (argument, over) => {
    const run: Run = {
      accumulator: init(argument),
      batch: over((a, b, c) => (run.accumulator = add(run.accumulator, a, b, c)) === undefined && lost("add")),
      merge: (other) => (run.accumulator = merge(run.accumulator, other)) === undefined && lost("merge"),
      result: () => result(run.accumulator, argument),
    };
    return run;
  });
}

/** A map function returns an array of outputs or nothing, or is a generator. */
type Outputs<O> = (Iterable<O> & object) | undefined;

/** Defines a function that makes any number of outputs from each record of a span. */
export function map<T, O, A = void>(
  body: (value: Arriving<T>, key: string, argument: Arriving<A>) => Outputs<O>,
): Definition<"map", A, O>;
export function map<const C extends Columns, O, A = void>(
  options: ByColumns<C>,
  body: (row: Row<C>, argument: Arriving<A>) => Outputs<O>,
): Definition<"map", A, O>;
export function map<T, O, A = void>(
  options: ByValues,
  body: (value: T, key: string, argument: Arriving<A>) => Outputs<O>,
): Definition<"map", A, O>;
export function map(first: object, second?: Visit): object {
  const [options, body] = split(first, second);
  const visit: Visit = (a, b, c) => {
    const outputs = body(a, b, c) as Outputs<unknown>;
    if (outputs === undefined) return;
    if (typeof outputs !== "object" || !outputs?.[Symbol.iterator]) {
      throw new TypeError("a map function must return an array of outputs, or undefined");
    }
    for (const output of outputs) host.emit(output);
  };
  return define("map", options, (_, over) => ({ batch: over(visit) }));
}
