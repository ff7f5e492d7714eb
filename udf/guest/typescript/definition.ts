// What a module exports for each function, and its lines in the manifest.

import { checkOptions } from "./errors.js";
import type { Received } from "./json.js";
import { bytesOf, type Key } from "./tuple.js";

export type Kind = "pure" | "read-only" | "read-write" | "procedure" | "view" | "range" | "map";

/** A function. The TypeScript client takes the types of its calls from `types`, which has no value at run time. */
export interface Definition<K extends Kind, Argument, Result> {
  readonly kind: K;
  readonly types?: { argument: Argument; result: Received<Result extends undefined ? null : Result> };
}

/** These restrict what a function's kind allows. An empty list allows nothing. */
export interface Options {
  /** The prefixes of the keys that it may read. */
  reads?: readonly Key[];
  /** The prefixes of the keys that it may write. */
  writes?: readonly Key[];
  /** The functions that it may send messages to. */
  sends?: readonly string[];
  /** Limits below those of the node. All but `fuel` are in bytes. */
  limits?: { fuel?: number; memory?: number; result?: number; reads?: number; writes?: number };
}

/** Says where a procedure or view of an app runs, and who may call it. */
export interface AppOptions {
  /** The field of the argument that names the partition in which the function runs. */
  partition?: string;
  /** A function with a partition can access only that, the app's queues and what is `shared`, unless this is false. */
  confined?: boolean;
  /** The tables and counters that a confined function may access outside its partition. */
  shared?: readonly { readonly name: string }[];
  /** Only the app's own functions and its administrators may call it. */
  internal?: boolean;
}

/** Outside an app, a procedure can access only what it declares. */
export interface ProcedureOptions extends Options {
  tables?: readonly (string | { readonly name: string })[];
  /** The keyspaces that it reads and writes, including those of its queues. A name may end with `*`. */
  keyspaces?: readonly string[];
  readKeyspaces?: readonly string[];
  /** Each access also needs the grants of the calling user. */
  asCaller?: boolean;
}

/** A view can read only the tables and keyspaces that it declares. */
export type ViewOptions = Omit<ProcedureOptions, "writes" | "sends">;

/** Percent-encodes a prefix or a path. */
export function escape(key: Key): string {
  const plain = (byte: number): boolean => byte > 0x20 && byte < 0x7f && byte !== 0x25;
  const hex = (byte: number): string => `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  return Array.from(bytesOf(key), (byte) => (plain(byte) ? String.fromCharCode(byte) : hex(byte))).join("");
}

function allow(keyword: string, list: readonly Key[] | undefined): string[] {
  if (list === undefined || list.includes("")) return [];
  return list.length > 0 ? list.map((item) => `${keyword} ${escape(item)}`) : [keyword];
}

export class Defined<K extends Kind> {
  readonly kind: K;
  readonly lines: string[];
  readonly hasKeyspaces: boolean;
  /** The name of its export. */
  name: string | undefined;
  /** Its entry in the definition of the app, if it is a procedure or a view of one. */
  inApp: object | undefined;
  /** Returns the result of a call, or the Run of a range or map function. */
  readonly start: (argument: never) => unknown;

  constructor(kind: K, o: ProcedureOptions, start: (argument: never) => unknown, more: string[] = []) {
    const lists = ["reads", "writes", "sends", "tables", "keyspaces", "readKeyspaces"] as const;
    checkOptions(o, [...lists, "limits", "asCaller", ...more]);
    for (const name of lists) {
      if (!Array.isArray(o[name] ?? [])) throw new TypeError(`the option "${name}" must be an array`);
    }
    this.kind = kind;
    this.start = start;
    this.lines = [
      ...(o.tables ?? []).map((table) => `table ${escape(typeof table === "string" ? table : table.name)}`),
      ...(o.keyspaces ?? []).map((name) => `keyspace ${escape(name)}`),
      ...(o.readKeyspaces ?? []).map((name) => `keyspace ${escape(name)} read-only`),
      ...(o.asCaller ? ["as-caller"] : []),
      ...allow("reads", o.reads),
      ...allow("writes", o.writes),
      ...allow("sends", o.sends),
      ...Object.entries(o.limits ?? {}).map(([name, n]) => `limit ${name} ${n}`),
    ];
    this.hasKeyspaces = this.lines.some((line) => /^(table|keyspace) /.test(line));
  }
}

/** Separates the arguments of a definition, in which the options are optional. */
export function split<F>(first: object, second: F | undefined): [ProcedureOptions, F] {
  return second === undefined ? [{}, first as F] : [first, second];
}
