// The types of values that make a round trip through JSON. They are a copy of those in @locuskv/functions.

import type { Decimal } from "./decimal.js";

/** These values come back as they were written. */
type Plain = string | number | boolean | null | undefined | readonly Plain[] | { readonly [name: string]: Plain };

/** The type that a value has after it was stored or sent as JSON. For example, a Date has become a string. */
export type Received<T> = T extends Plain ? T
  : T extends Uint8Array ? string
  : T extends Decimal ? number
  : T extends bigint ? number | bigint
  : T extends { toJSON(): infer Json } ? Json
  : T extends ReadonlyMap<unknown, infer V> ? Record<string, Received<V>>
  : T extends ReadonlySet<infer V> ? Received<V>[]
  : T extends object ? { [Name in keyof T]: Received<T[Name]> }
  : T;

/** What can be written as a T. Each part may also have the type with which it was read. */
export type Sent<T> = T | (T extends Plain ? never : Received<T> | { [Name in keyof T]: Sent<T[Name]> });
