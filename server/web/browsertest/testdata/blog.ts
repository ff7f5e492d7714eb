// An app whose functions fail in the ways that its page has to show.

import { FunctionError, migration, procedure, schedule, table, trigger, view } from "@locuskv/functions";

const comments = table("comments", { fields: { id: "integer", text: "string" }, key: ["id"] });
const posts = table("posts", {
  fields: { id: "integer", title: "string", tags: "string[]", meta: "json", editor: "string?", slug: "string?" },
  key: ["id"],
});

function firstWords(post: { title: string }) {
  return post.title.slice(0, 20);
}

export const publish = procedure({}, (tx, post: { id: number; title: string }) => {
  posts.insert(tx, { ...post, tags: ["bread", "howto"], meta: { words: 812 }, editor: post.id % 3 ? null : "ann" });
  tx.later(archive, post.id, { delay: 3_600_000 });
});
export const archive = procedure({ internal: true }, (tx, id: number) => posts.delete(tx, id));
export const excerpt = view({}, (tx, id: number) => firstWords(posts.get(tx, id)!));
export const comment = procedure({}, (_tx, text: string) => {
  console.log("checking", text);
  throw new FunctionError(1, `spam: ${text}`);
});
export const index = trigger({ on: posts }, (_tx, { value }) => {
  if (value?.id === 7) throw new Error("the search index has no room for this post");
});
export const digest = schedule("0 3 * * *", (tx) => comments.count(tx, {}));
export const trimTexts = migration({ on: comments }, (tx, row) => comments.put(tx, row));
