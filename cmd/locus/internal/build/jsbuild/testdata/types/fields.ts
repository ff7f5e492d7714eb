// Tests of the types that follow from a table's fields. Each marked line must be an error, and no other.

import { json, migration, procedure, table, trigger, view } from "@locuskv/functions";
import type { RowOf, Table, TableTypes, ViewTx } from "@locuskv/functions";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<A>(value: A): { is<B>(same: Same<A, B>): void };

export const posts = table("posts", {
  fields: {
    blog: "string",
    id: "integer",
    title: "string",
    slug: "string?",
    at: "time",
    edits: "time[]?",
    tags: "string[]",
    cover: "bytes?",
    extra: "json",
    place: json<{ city: string; since: Date }>("?"),
  },
  key: ["blog", "id"],
  partition: "blog",
  indexes: {
    bySlug: { fields: ["slug"], unique: true, sparse: true },
    byTime: ["blog", "at"],
    byTag: { fields: ["tags"] },
    byCity: ["place.city:string?"],
  },
});
export const seats = table("seats", { fields: { id: "integer", buyer: "string?" }, key: ["id"] });

type Post = {
  blog: string;
  id: number;
  title: string;
  slug?: string | null | undefined;
  at: Date;
  edits?: Date[] | null | undefined;
  tags: string[];
  cover?: Uint8Array | null | undefined;
  extra: unknown;
  place?: { city: string; since: string } | null | undefined;
};
declare const post: RowOf<typeof posts>;
typeOf(post).is<Post>(true);

const fields = { id: "integer", name: "string?", tags: "string[]", meta: "json" } as const;
// @ts-expect-error The type is misspelled.
table("t", { fields: { id: "int" }, key: ["id"] });
// @ts-expect-error The key is misspelled.
table("t", { fields, key: ["di"] });
// @ts-expect-error A key cannot be optional.
table("t", { fields, key: ["name"] });
// @ts-expect-error Nor can it be an array.
table("t", { fields, key: ["tags"] });
// @ts-expect-error The field of the index is misspelled.
table("t", { fields, key: ["id"], indexes: { byName: ["nmae"] } });
// @ts-expect-error So it is in the long form.
table("t", { fields, key: ["id"], indexes: { byName: { fields: ["nmae"], unique: true } } });
// @ts-expect-error A path into JSON needs a type.
table("t", { fields, key: ["id"], indexes: { byCity: ["meta.city"] } });
// @ts-expect-error The partition is the first field of the key.
table("t", { fields: { a: "string", b: "string" }, key: ["a", "b"], partition: "b" });
// @ts-expect-error The types say what is required.
table("t", { fields, key: ["id"], required: ["name"] });

export const reads = view((tx, all: boolean) => {
  typeOf(posts.get(tx, ["a", 1])).is<Post | undefined>(true);
  typeOf(posts.getMany(tx, ["s", ["t"]], { index: "bySlug" })).is<(Post | undefined)[]>(true);
  typeOf([...posts.scan(tx)]).is<Post[]>(true);
  seats.get(tx, 2n ** 60n);
  posts.get(tx, "s", { index: "bySlug" });
  posts.list(tx, { equal: ["a"], after: 5, limit: 3 });
  posts.list(tx, { equal: all ? [] : ["a"] });
  posts.scan(tx, { index: "byTime", equal: ["a"], from: new Date(), before: all ? undefined : post.at, reverse: true });
  posts.count(tx, { index: "byTag", equal: ["go"] });
  posts.count(tx, { index: "bySlug", equal: [null] });
  posts.count(tx, { index: "byCity", from: "O" });

  // @ts-expect-error The key is incomplete.
  posts.get(tx, "a");
  // @ts-expect-error The key has the wrong type.
  seats.get(tx, "1");
  // @ts-expect-error That is the key of an index.
  posts.get(tx, "s");
  // @ts-expect-error The index is not unique.
  posts.get(tx, "go", { index: "byTag" });
  // @ts-expect-error The key of the index has the wrong type.
  posts.getMany(tx, [1], { index: "bySlug" });
  // @ts-expect-error The index is misspelled.
  posts.scan(tx, { index: "byTiem" });
  // @ts-expect-error The table has no index.
  seats.scan(tx, { index: "byBuyer" });
  // @ts-expect-error The value has the wrong type.
  posts.scan(tx, { index: "byTime", equal: [1] });
  // @ts-expect-error There are too many values.
  posts.scan(tx, { index: "byTag", equal: ["a", "b"] });
  // @ts-expect-error The bound applies to the time.
  posts.scan(tx, { index: "byTime", equal: ["a"], from: "a" });
  // @ts-expect-error The bound applies to the blog.
  posts.scan(tx, { index: "byTime", from: new Date() });
  // @ts-expect-error No field is left for a bound.
  posts.scan(tx, { index: "byTag", equal: ["a"], from: "a" });
  // @ts-expect-error Null is no bound.
  posts.count(tx, { index: "bySlug", before: null });
  // @ts-expect-error The option is misspelled.
  posts.list(tx, { limti: 1 });
});

export const writes = procedure({ partition: "blog", shared: [seats] }, (tx) => {
  seats.insert(tx, { id: 1 });
  posts.put(tx, { ...post, at: new Date(), slug: null });
  typeOf(posts.update(tx, ["a", 1], { slug: null, at: new Date(), place: { city: "Oslo" } })).is<Post>(true);
  typeOf(posts.replaceFields(tx, ["a", 1], { tags: [] })).is<Post>(true);
  tx.cancel(tx.later("writes"));

  // @ts-expect-error The field is misspelled.
  seats.insert(tx, { id: 1, byuer: "ann" });
  // @ts-expect-error A field is missing.
  seats.insert(tx, { buyer: "ann" });
  // @ts-expect-error A time is a Date.
  posts.put(tx, { ...post, at: "2030-01-31T12:00:00Z" });
  // @ts-expect-error A field without "?" cannot be removed.
  posts.update(tx, ["a", 1], { title: null });
  // @ts-expect-error The field is misspelled.
  posts.update(tx, ["a", 1], { titel: "" });
  // @ts-expect-error The key has the wrong type.
  seats.delete(tx, "1");
});

export const changed = trigger({ on: posts }, (_, change) => typeOf(change.previous).is<Post | undefined>(true));
export const chained = trigger({ on: seats }, (tx) => tx.later("writes"));

export const rename = migration({ on: posts }, (tx, row) => {
  typeOf(row.at).is<Date>(true);
  const { name, ...rest } = row;
  posts.put(tx, { ...rest, title: name });
  // @ts-expect-error The declared fields keep their types.
  posts.put(tx, { ...rest, title: row.id });
});
export const annotated = migration({ on: seats }, (tx, old: { id: number; buyer: number }) =>
  seats.update(tx, old.id, { buyer: `${old.buyer}` }));

const first = <S extends TableTypes>(tx: ViewTx, t: Table<unknown, S>): S["row"] | undefined => t.list(tx).records[0];
view((tx) => typeOf(first(tx, posts)).is<Post | undefined>(true));
