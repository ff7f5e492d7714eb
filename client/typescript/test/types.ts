// The compiler runs these tests: each marked line must be an error, and no other.

import type { Definition, Locus } from "@locuskv/client";

interface Seat {
  id: number;
  buyer?: { name: string; city: string };
}

interface App {
  reserve: Definition<"procedure", { id: number }, Seat>;
  bump: Definition<"read-write", number, bigint>;
  ping: Definition<"pure", void, string>;
  total: Definition<"range", void, number>;
  words: Definition<"map", number, string>;
  helper: () => void;
}

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<A>(value: A): { is<B>(same: Same<A, B>): void };

export async function functions(db: Locus): Promise<void> {
  const app = db.functions<App>();
  typeOf(await app.reserve({ id: 1 }, { keyspace: "box", partition: "acme" })).is<Seat>(true);
  typeOf(await app.bump(1, { keyspace: "k", key: ["a", 1] })).is<bigint>(true);
  typeOf(await app.ping()).is<string>(true);
  typeOf(await app.total.run(undefined, { keyspace: "k" })).is<number>(true);
  for await (const word of app.words.map(3, { keyspace: "k" })) typeOf(word).is<string>(true);
  // @ts-expect-error The argument has the wrong type.
  await app.reserve({ id: "1" }, { keyspace: "box", partition: "acme" });
  // @ts-expect-error A procedure needs a home or a partition.
  await app.reserve({ id: 1 }, { keyspace: "box" });
  // @ts-expect-error A function on a key needs the key.
  await app.bump(1, { keyspace: "k" });
  // @ts-expect-error A range function is run, and not called.
  await app.total(undefined, { keyspace: "k" });
  // @ts-expect-error Other exports are left out.
  void app.helper;
}

export async function tables(db: Locus): Promise<void> {
  const seats = db.table<Seat>("seats");
  typeOf(await db.transact((tx) => tx.table(seats).get(1))).is<Seat | undefined>(true);
  await seats.update(1, { buyer: { city: "Oslo" } }, { idempotencyKey: "k" });
  await seats.update(1, { buyer: null });
  await db.table("untyped").update(1, { anything: 1 });
  // @ts-expect-error The record has no such field.
  await seats.update(1, { price: 3 });
  // @ts-expect-error An operation in a transaction has no key of its own.
  await db.transact((tx) => tx.table(seats).put({ id: 1 }, { idempotencyKey: "k" }));
}

export async function views(db: Locus): Promise<void> {
  const { mine } = db.functions<{ mine: Definition<"view", string, Seat[]> }>();
  const seats = db.table<Seat>("seats");
  typeOf(await mine("ann")).is<Seat[]>(true);
  for await (const result of mine.subscribe("ann", { keyspace: "box", partition: 1 })) typeOf(result).is<Seat[]>(true);
  typeOf(await db.view((view) => view.table(seats).getMany([1]))).is<(Seat | undefined)[]>(true);
  // @ts-expect-error The argument has the wrong type.
  mine.subscribe(1);
  // @ts-expect-error Only a view has subscriptions.
  db.functions<App>().ping.subscribe();
  // @ts-expect-error A view cannot write a record.
  await db.view((view) => view.table(seats).put({ id: 1 }));
  // @ts-expect-error Nor can it write a key.
  await db.view((view) => view.keyspace().delete("k"));
}

interface Tickets extends Omit<App, "bump"> {
  mine: Definition<"view", string, Seat[]>;
  release: Definition<"procedure", number, null> & { internal: true };
  then: Definition<"procedure", number, null>;
}

export async function apps(db: Locus): Promise<void> {
  const app = await db.app<Tickets>("tickets");
  typeOf(null! as keyof typeof app).is<"reserve" | "ping" | "total" | "words" | "mine">(true);
  typeOf(await app.reserve({ id: 1 }, { idempotencyKey: "k" })).is<Seat>(true);
  typeOf(await app.mine("ann")).is<Seat[]>(true);
  for await (const seats of app.mine.subscribe("ann", { onError() {} })) typeOf(seats).is<Seat[]>(true);
  await db.app("untyped").anything(1);
  // @ts-expect-error The argument has the wrong type.
  await app.reserve({ id: "1" });
  // @ts-expect-error The argument names the partition.
  await app.reserve({ id: 1 }, { partition: "acme" });
  // @ts-expect-error Only a view has subscriptions.
  app.reserve.subscribe({ id: 1 });
}

/** These fail if a type promises a Date, a Set, a Map, bytes or a bigint where JSON delivers something else. */
export async function roundTrips(db: Locus): Promise<void> {
  type Hold = { until: Date; tags: Set<string>; roles: Map<string, Date>; photo: Uint8Array; total: bigint };
  type Stored = { until: string; tags: string[]; roles: Record<string, string>; photo: string; total: number | bigint };
  const holds = db.table<Hold>("holds");
  const stored = (await holds.get(1))!;
  typeOf(stored).is<Stored>(true);
  typeOf((await holds.getMany([1]))[0]!).is<Stored>(true);
  typeOf((await holds.list()).records).is<Stored[]>(true);
  for await (const hold of holds.scan()) typeOf(hold).is<Stored>(true);
  typeOf((await db.view((view) => view.table(holds).list())).records).is<Stored[]>(true);
  typeOf(await holds.update(1, { until: new Date(), tags: stored.tags })).is<Stored>(true);
  typeOf(await holds.replaceFields(1, { roles: new Map() })).is<Stored>(true);
  typeOf((await db.queue("q").claim())!.json<Hold>()).is<Stored>(true);
  typeOf((await db.keyspace().getJSON<Hold>("k"))!).is<Stored>(true);
  typeOf((await db.transact((tx) => tx.keyspace().getJSON<Hold>("k")))!).is<Stored>(true);
  await holds.putMany([stored, { ...stored, until: new Date() }]);
  // @ts-expect-error A number is no form of a Date.
  await holds.put({ ...stored, until: 5 });
  // @ts-expect-error The field is replaced, so it must be complete.
  await db.table<Seat>("seats").replaceFields(1, { buyer: { city: "Oslo" } });
  // @ts-expect-error Null is no bound.
  await holds.count({ before: null });
}
