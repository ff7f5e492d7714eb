// The TypeScript client takes the types of a table from its declaration. Each marked line must be an error, and no other.

import type { RowOf } from "@locuskv/functions";
import type { App, Locus } from "../../../../../../../client/typescript/src/index.js";
import type * as blog from "../types/fields.js";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<A>(value: A): { is<B>(same: Same<A, B>): void };

type Post = RowOf<typeof blog.posts>;

export async function tables(db: Locus, post: Post): Promise<void> {
  const all = db.tables<typeof blog>("blog");
  typeOf(null! as keyof typeof all).is<"posts" | "seats">(true);
  typeOf(null! as keyof App<typeof blog>).is<"reads" | "writes">(true);

  const { posts, seats } = all;
  typeOf(await posts.get(["a", 1], { timeout: 5 })).is<Post | undefined>(true);
  typeOf(await posts.getMany(["s"], { index: "bySlug" })).is<(Post | undefined)[]>(true);
  typeOf((await posts.list({ index: "byTime", equal: ["a"], after: post.at, limit: 1 })).records).is<Post[]>(true);
  typeOf(await db.transact((tx) => tx.table(posts).update(["a", 1], { slug: null }))).is<Post>(true);
  typeOf(await db.view((view) => view.table(posts).get("s", { index: "bySlug" }))).is<Post | undefined>(true);
  await posts.putMany([post], { idempotencyKey: "k" });

  // @ts-expect-error The field is misspelled.
  await seats.insert({ id: 1, byuer: "ann" });
  // @ts-expect-error So it is in a transaction.
  await db.transact((tx) => tx.table(seats).put({ id: 1, byuer: "ann" }));
  // @ts-expect-error The key has the wrong type.
  await seats.get("1");
  // @ts-expect-error The index is not unique.
  await posts.get("go", { index: "byTag" });
  // @ts-expect-error The index is misspelled.
  posts.scan({ index: "byTiem" });
  // @ts-expect-error The bound applies to the time.
  await posts.count({ index: "byTime", equal: ["a"], from: "a" });
}
