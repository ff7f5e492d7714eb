// The compiler runs these tests of the SDK's types in .ci/scripts: each marked line must be an error, and no other.
// They fail if a type promises a Date, a Set, a Map, bytes or a bigint where JSON delivers something else.

import { map, procedure, pure, range, readWrite, table, trigger, view } from "@locuskv/functions";
import type { Arriving, Change, Table, Tx } from "@locuskv/functions";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<A>(value: A): { is<B>(same: Same<A, B>): void };

type Json = string | number | boolean | null | Json[] | { [name: string]: Json };
type Email = string & { readonly brand: "email" };

interface Plain {
  id: number;
  email: Email;
  extra?: Json;
  other?: unknown;
  pair: [string, number];
  children: Plain[];
}

interface Hold {
  id: number;
  until: Date;
  tags: Set<string>;
  roles: Map<string, Date>;
  photo: Uint8Array;
  total: bigint;
  history: { from: Date; to?: Date }[];
  link: { toJSON(): string };
}

type StoredHold = {
  id: number;
  until: string;
  tags: string[];
  roles: Record<string, string>;
  photo: string;
  total: number | bigint;
  history: { from: string; to?: string }[];
  link: string;
};

declare const hold: Hold;
const holds = table<Hold>("holds", { key: ["id:integer"] });
const plain = table<Plain>("plain", { key: ["id:integer"] });

export const reads = view((tx) => {
  typeOf(holds.get(tx, 1)!).is<StoredHold>(true);
  typeOf(holds.getMany(tx, [1])[0]!).is<StoredHold>(true);
  typeOf(holds.list(tx).records).is<StoredHold[]>(true);
  typeOf([...holds.scan(tx)]).is<StoredHold[]>(true);
  typeOf(tx.keyspace("k").get<Hold>("a")!).is<StoredHold>(true);
  typeOf(tx.keyspace("k").bytes.get("a")!).is<Uint8Array>(true);
  typeOf(tx.keyspace("k").get("a")).is<unknown>(true);
  // @ts-expect-error A string is compared with a Date.
  void (holds.get(tx, 1)!.until < new Date());
  // @ts-expect-error Null is no bound.
  holds.count(tx, { before: null });
  typeOf(plain.scan(tx).map(() => 1).toArray()).is<number[]>(true);
  return plain.get(tx, 1) satisfies Plain | undefined;
});

export const writes = procedure((tx, record: Plain) => {
  const stored = holds.get(tx, 1)!;
  holds.insert(tx, hold);
  holds.put(tx, { ...stored, until: new Date(), history: [...stored.history, { from: new Date(), to: stored.until }] });
  plain.put(tx, record);
  typeOf(holds.update(tx, 1, { until: new Date(), tags: stored.tags, photo: null })).is<StoredHold>(true);
  typeOf(holds.replaceFields(tx, 1, { roles: new Map(), until: stored.until })).is<StoredHold>(true);
  // @ts-expect-error A number is no form of a Date.
  holds.put(tx, { ...stored, until: 5 });
  // @ts-expect-error The field is replaced, so it must be complete.
  holds.replaceFields(tx, 1, { history: [{}] });
  tx.later(writes, record);
});

export const generic = <T>(t: Table<T>, record: T) => procedure((tx) => t.put(tx, record));
const wrapped = <A, R>(body: (tx: Tx, argument: Arriving<A>) => R) => procedure<A, R>(body);
typeOf(wrapped((_, id: number) => id).types!.argument).is<number>(true);

export const changed = trigger({ on: holds }, (_, change) => typeOf(change.previous!).is<StoredHold>(true));
export const annotated = trigger((_, change: Change<Hold>) => typeOf(change.value!).is<StoredHold>(true));

export const onKey = readWrite((tx, step: number = 1) => {
  typeOf(tx.getMany<Date>(["a"])).is<(string | undefined)[]>(true);
  for (const { value } of tx.scan<Date>()) typeOf(value).is<string>(true);
  for (const { value } of tx.bytes.scan()) typeOf(value).is<Uint8Array>(true);
  const inferred: number | undefined = tx.get("a");
  return (inferred ?? 0) + step;
});

// Clients take the type of a result from here.
typeOf(view(() => hold).types!.result).is<StoredHold>(true);
typeOf(writes.types!.argument).is<Plain>(true);

// @ts-expect-error The argument of a call, also of a later one, arrives as JSON.
procedure((_, { until }: { until: Date }) => until);
// @ts-expect-error So it does with options.
view({ internal: true }, (_, tags: Set<string>) => tags);
// @ts-expect-error So it does on a key.
readWrite((_, n: bigint) => n);
// @ts-expect-error So it does without data.
pure((at: Date) => at);
// @ts-expect-error The records of a span are JSON too.
map((record: Hold) => [record.until]);
// @ts-expect-error So is the argument of a range function.
range({ init: (at: Date) => +at, add: (n) => n, merge: (n) => n });

// A validator or a format can deliver other values.
declare const toDate: { "~standard": { validate(value: unknown): { value: Date }; types?: { input: string; output: Date } } };
procedure({ args: toDate }, (_, at) => typeOf(at).is<Date>(true));
procedure({ args: () => toDate }, (_, at) => typeOf(at).is<Date>(true));
map({ format: "bytes" }, (value: Uint8Array) => [value.length]);
