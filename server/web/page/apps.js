// The tab Applications: the tables, queues and locks that the viewer may read.

import { listAll } from "./api.js";
import { $, failure, h, show, table, userText } from "./dom.js";
import { count, duration, messageOf } from "./text.js";

/**
 * Each panel shows the list at /v1/NAME in the section with the id NAME. Its rows begin with the keyspace and the name.
 * @type {{name: string, title: string, empty: string, command: string, cells: (item: any) => import("./dom.js").Cell[]}[]}
 */
const panels = [{
  name: "tables", title: "Tables", empty: "There are no tables that you may read.", command: "locus table list",
  cells: (t) => [
    { label: "key", of: t.key ? userText(t.key.join(", ")) : "being dropped" },
    { label: "indexes", of: userText((t.indexes ?? []).map((/** @type {any} */ x) => x.name + (x.state === "ready" ? "" : ` (${x.state})`)).join(", ") || "–") },
    { label: "ttl", class: "more", of: userText(t.ttl ?? "–") },
    { label: "protected", class: "more", of: t.protected ? "yes" : "no" },
  ],
}, {
  name: "queues", title: "Queues", empty: "There are no queues that you may read.", command: "locus queue list",
  cells: (q) => [
    { label: "ready", class: "number", of: count(q.ready) + (q.partial ? "+" : "") },
    { label: "delayed", class: "number more", of: count(q.delayed) },
    { label: "in flight", class: "number more", of: count(q.in_flight) },
    { label: "dead", class: "number", of: q.dead > 0 ? h("b", { class: "dead" }, count(q.dead)) : "0" },
    { label: "oldest ready", class: "number", of: q.oldest_ready_seconds > 0 ? duration(q.oldest_ready_seconds) : "–" },
  ],
}, {
  name: "locks", title: "Locks", empty: "No lock that you may read is held.", command: "locus locks list",
  cells: ({ holder, waiting }) => [
    { label: "holder", of: userText((holder.value ?? holder.value_base64 ?? "").slice(0, 80)) },
    { label: "token", class: "number more", of: holder.token },
    { label: "expires in", class: "number", of: holder.expires ? duration(Math.max(0, Date.parse(holder.expires) - Date.now()) / 1000) : "expired" },
    { label: "waiters", class: "number", of: count(waiting) },
  ],
}];

/** refreshApps asks for the lists and shows them, if the tab is open. */
export async function refreshApps() {
  if ($("apps").hidden) return;
  await Promise.all(panels.map(async (p) => {
    const content = await listAll(p.name, 200).then((answer) => [
      answer[p.name].length === 0 ? h("p", { class: "hint" }, p.empty) : table(p.name, answer[p.name].map((/** @type {any} */ item) => ({
        key: `${p.name} ${item.keyspace} ${item.name}`,
        cells: [{ label: "keyspace", class: "more", of: userText(item.keyspace ?? item.name.split(":")[0]) }, { label: "name", of: userText(item.name) }, ...p.cells(item)],
      })), "compact"),
      answer.truncated && h("p", { class: "hint" }, "There may be more; ", h("code", {}, p.command), " lists them."),
    ], (e) => failure(messageOf(e)));
    show($(p.name), h("h2", {}, p.title), content);
  }));
}
