import type { Locus } from "./client.js";
import type { SubscribeOptions, Subscription } from "./subscription.js";
import type { Key, Partition, ReadOptions, WriteOptions } from "./wire.js";

/** Where a function runs: on a `key`, as a procedure at a `home` key or in a `partition`, or without any data. */
export interface CallOptions extends WriteOptions {
  keyspace?: string | undefined;
  key?: Key | undefined;
  home?: Key | undefined;
  partition?: Partition | undefined;
  /** The default is the active version. */
  version?: number | undefined;
}

/** A view needs no `home` or `partition`, but can have one like a procedure. */
export type ViewOptions = Omit<CallOptions, "key" | "idempotencyKey">;

/** The records over which a range or map function runs. */
export interface RunOptions extends ReadOptions {
  /** A keyspace, or a table such as `tickets:seats`. */
  keyspace: string;
  partition?: Partition | undefined;
  prefix?: Key | undefined;
  /** The default is the active version. */
  version?: number | undefined;
}

/** The type of a function that a module has defined with the package `@locuskv/functions`. */
export interface Definition<Kind, Argument, Result> {
  readonly kind: Kind;
  readonly types?: { argument: Argument; result: Result };
}

type OnKey = CallOptions & { keyspace: string; key: Key };
type AtHome = CallOptions & { keyspace: string } & ({ home: Key } | { partition: Partition });

interface Signatures<Argument, Result> {
  pure: (argument: Argument, options?: CallOptions) => Promise<Result>;
  "read-only": (argument: Argument, options: OnKey) => Promise<Result>;
  "read-write": (argument: Argument, options: OnKey) => Promise<Result>;
  procedure: (argument: Argument, options: AtHome) => Promise<Result>;
  view: {
    (argument: Argument, options?: ViewOptions): Promise<Result>;
    subscribe: (argument: Argument, options?: SubscribeOptions) => Subscription<Result>;
  };
  range: { run: (argument: Argument, options: RunOptions) => Promise<Result> };
  map: { map: (argument: Argument, options: RunOptions) => AsyncGenerator<Result, void, undefined> };
}

type Kind = keyof Signatures<unknown, unknown>;

/** The functions that a module exports, with the types of their arguments and results. */
export type Functions<Module> = {
  readonly [Name in Exclude<keyof Module, "then" | "toJSON"> as Module[Name] extends { kind: Kind } ? Name : never]:
    Module[Name] extends Definition<infer K extends Kind, infer Argument, infer Result>
      ? Signatures<Argument, Result>[K]
      : never;
};

type InApp<Options> = Omit<Options, "keyspace" | "key" | "home" | "partition">;

interface AppSignatures<Argument, Result> extends Pick<Signatures<Argument, Result>, "pure" | "range" | "map"> {
  procedure: (argument: Argument, options?: InApp<CallOptions>) => Promise<Result>;
  view: {
    (argument: Argument, options?: InApp<ViewOptions>): Promise<Result>;
    subscribe: (argument: Argument, options?: InApp<SubscribeOptions>) => Subscription<Result>;
  };
}

type AppKind = keyof AppSignatures<unknown, unknown>;

/** The functions of an app that clients can call: all but its triggers, schedules and internal functions. */
export type App<Module> = string extends keyof Module ? any : { // eslint-disable-line @typescript-eslint/no-explicit-any
  readonly [Name in keyof Functions<Module> & keyof Module as Module[Name] extends { internal: true } ? never : Name]:
    Module[Name] extends Definition<infer K extends AppKind, infer Argument, infer Result>
      ? AppSignatures<Argument, Result>[K]
      : never;
};

/** @internal The kind of a function is known only to the compiler, so every name gets all the ways to call it. */
export function functionsOf(db: Locus, prefix: string): object {
  return new Proxy({}, {
    get(_, member) {
      // The language calls these by itself, in await and in JSON.stringify.
      if (typeof member !== "string" || member === "then" || member === "toJSON") return undefined;
      const name = prefix + member;
      const others = { run: db.run.bind(db, name), map: db.map.bind(db, name), subscribe: db.subscribe.bind(db, name) };
      return Object.assign(db.call.bind(db, name), others);
    },
  });
}
