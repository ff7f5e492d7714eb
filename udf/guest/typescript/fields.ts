// The types that follow from the declaration of a table with `fields`.

import type { Received } from "./json.js";

interface Scalars {
  string: string;
  integer: number;
  float64: number;
  float32: number;
  bool: boolean;
  time: Date;
  uuid: string;
  bytes: Uint8Array;
}

/** The type of a field. "[]" makes it an array, and with "?" it may be missing or null. */
export type FieldType = `${keyof Scalars | "json"}${"" | "[]"}${"" | "?"}`;
export type Fields = Record<string, FieldType>;

type Holds<T> = { readonly holds: T };

/** Returns the field type "json", or "json?", with a type for the compiler. Locus does not check values against it. */
export function json<T>(): "json" & Holds<Received<T>>;
export function json<T>(optional: "?"): "json?" & Holds<Received<T>>;
export function json(optional = ""): string {
  return `json${optional}`;
}

type Value<Type> = Type extends Holds<infer T> ? T
  : Type extends `${infer Present}?` ? Value<Present>
  : Type extends `${infer Element}[]` ? Value<Element>[]
  : Type extends keyof Scalars ? Scalars[Type]
  : unknown;

type Optional<F> = { [Name in keyof F]: F[Name] extends `${string}?` ? Name : never }[keyof F];

/** The "& {}" makes the compiler print the fields instead of the name of this type. */
type Flat<T> = { [Name in keyof T]: T[Name] } & {};

export type RowFrom<F> = Flat<
  & { [Name in Exclude<keyof F, Optional<F>>]: Value<F[Name]> }
  & { [Name in Optional<F>]?: Value<F[Name]> | null | undefined }
>;

/** The name of a field that can be indexed, or a path into JSON with its type, such as "meta.city:string?". */
export type Indexed<F> = {
  [Name in keyof F & string]: F[Name] extends `json${string}`
    ? `${Name}${"" | "[]" | `.${string}`}:${keyof Scalars}${"" | "?" | "??"}`
    : Name;
}[keyof F & string];

export type KeyField<F> = Indexed<{
  [Name in keyof F as F[Name] extends `${string}${"?" | "[]"}` ? never : Name]: F[Name];
}>;

/** A sparse index leaves out the rows in which one of its fields is missing. */
export type Index<Field> = readonly Field[] | { fields: readonly Field[]; unique?: boolean; sparse?: boolean };

/** What selects by a field of a type. An array is selected by one of its elements. */
type Selector<Type> = Type extends `${infer Element}[]${string}` ? Selector<Element>
  : Type extends `${infer Present}?` ? Selector<Present> | null
  : Type extends "integer" ? number | bigint
  : Value<Type>;

type Selectors<F, Names> = {
  readonly [I in keyof Names]: Selector<Names[I] extends `${string}:${infer Type}` ? Type : F[Names[I] & keyof F]>;
};

type ValuesOf<F, X> = Selectors<F, X extends { fields: infer Names } ? Names : X>;

/** A single value needs no array. */
type KeyOf<Values> = Values extends readonly [infer Only] ? Only | Values : Values;

type Prefixes<Values> = Values | (Values extends readonly [...infer Rest, unknown] ? Prefixes<Readonly<Rest>> : never);

export type Bounds<T> = { [Name in "from" | "after" | "through" | "before"]?: T | undefined };

/** Has a member for each field that can be bounded, in which `equal` fixes the fields before it. */
type Bounded<Values> = Values extends readonly [...infer Rest, infer Last]
  ? | ((Rest extends [] ? { equal?: readonly [] } : { equal: Readonly<Rest> }) & Bounds<NonNullable<Last>>)
    | Bounded<Rest>
  : never;

/** No value has this type. The compiler names it in the error for a wrong bound. */
type TypeOfTheFieldAfterEqual = { readonly noBound: never };

type Selection<Values> =
  | Bounded<Values>
  | ({ equal?: Prefixes<Values> | undefined } & Bounds<TypeOfTheFieldAfterEqual>);

/** The TableTypes of a table with the fields F, the key K and the indexes X. */
export interface Declared<Name, F, K, X> {
  name: Name;
  row: RowFrom<F>;
  written: RowFrom<F>;
  replaced: Partial<RowFrom<F>>;
  patch: { [N in keyof F]?: Patch<Value<F[N]>> | (N extends Optional<F> ? null : never) | undefined };
  key: KeyOf<ValuesOf<F, K>>;
  unique: { [I in keyof X as X[I] extends { unique: true } ? I : never]: KeyOf<ValuesOf<F, X[I]>> };
  selection:
    | ({ index?: undefined } & Selection<ValuesOf<F, K>>)
    | { [I in keyof X]: { index: I } & Selection<ValuesOf<F, X[I]>> }[keyof X];
}

/** A JSON merge patch: null removes a field, and objects are merged. */
export type Patch<T> = T extends readonly unknown[] | Date | Uint8Array ? T
  : T extends object ? { [K in keyof T]?: Patch<T[K]> | null }
  : T;
