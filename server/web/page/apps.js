// The tab Applications: links to the pages of apps, and the tables, queues, functions of apps and locks that the
// viewer may read.

import { Requests, describeApp, listAll, scanRecords, tablePage } from "./api.js";
import { encode, printable, visible } from "./bytes.js";
import { $, failure, h, onButton, show, table, userText } from "./dom.js";
import { elementsOf, memberOf } from "./json.js";
import { count, duration, messageOf } from "./text.js";

/**
 * Each panel shows the list at /v1/NAME in the section with its id, or NAME. Its rows begin with the keyspace and the name.
 * @type {{name: string, id?: string, title: string, empty: string, command: string, cells: (item: any) => import("./dom.js").Cell[]}[]}
 */
const panels = [{
  name: "tables", title: "Tables", empty: "There are no tables that you may read.", command: "locus table list",
  cells: (t) => [
    { label: "key", of: t.key ? userText(t.key.join(", ")) : "being dropped" },
    { label: "indexes", of: userText((t.indexes ?? []).map((/** @type {any} */ x) => x.name + (x.state === "ready" ? "" : ` (${x.state})`)).join(", ") || "–") },
    { label: "partition", class: "more", of: userText(t.key && t.name.includes(":") && !t.colocated ? t.key[0].split(":")[0] : "–") },
    { label: "ttl", class: "more", of: userText(t.ttl ?? "–") },
    { label: "protected", class: "more", of: t.protected ? "yes" : "no" },
  ],
}, {
  name: "queues", title: "Queues", empty: "There are no queues that you may read.", command: "locus queue list",
  cells: (q) => [
    { label: "ready", class: "number", of: count(q.ready) + (q.partial ? "+" : "") + (q.paused ? ", paused" : "") },
    { label: "delayed", class: "number more", of: count(q.delayed) },
    { label: "in flight", class: "number more", of: count(q.in_flight) },
    { label: "dead", class: "number", of: q.dead > 0 ? h("b", { class: "dead" }, count(q.dead)) : "0" },
    { label: "oldest ready", class: "number", of: q.oldest_ready_seconds > 0 ? duration(q.oldest_ready_seconds) : "–" },
  ],
}, {
  name: "functions", id: "code", title: "Functions", empty: "No app that you may see is deployed.", command: "locus app list",
  cells: (f) => [{ label: "kind", of: f.kind }, { label: "version", class: "number", of: count(f.version) }],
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
  const links = refreshLinks();
  await Promise.all(panels.map(async (p) => {
    const content = await (p.name === "functions" ? appFunctions() : listAll(p.name, 200)).then((answer) => [
      answer[p.name].length === 0 ? h("p", { class: "hint" }, p.empty) : table(p.name, answer[p.name].map((/** @type {any} */ item) => ({
        key: `${p.name} ${item.keyspace} ${item.name}`,
        cells: [{ label: "keyspace", class: "more", of: userText(item.keyspace ?? item.name.split(":")[0]) }, { label: "name", of: nameCell(p.name, item) }, ...p.cells(item)],
      })), "compact"),
      answer.truncated && h("p", { class: "hint" }, "There may be more; ", h("code", {}, p.command), " lists them."),
    ], (e) => failure(messageOf(e)));
    show($(p.id ?? p.name), h("h2", {}, p.title), content);
  }));
  await links;
}

async function refreshLinks() {
  const content = await describeApp("").then(
    (/** @type {string[]} */ names) => names.sort().map((name) => h("a", { href: `#/apps/${name}` }, userText(name))),
    (e) => [failure(messageOf(e))]);
  show($("app-links"), content.length > 0 && [h("h2", {}, "Apps"), content]);
}

const appFunctions = () => listAll("functions").then((answer) =>
  Object.assign(answer, { functions: answer.functions.filter((/** @type {any} */ f) => f.active && f.name.includes(":")) }));

/** @type {(panel: string, item: {name: string, keyspace?: string}) => HTMLElement} */
const nameCell = (panel, { name, keyspace }) => panel !== "tables" && panel !== "queues" ? userText(name)
  : h("button", { class: "link", "data-name": name, "data-keyspace": panel === "queues" && keyspace }, userText(name));

/** A payload follows a header of so many bytes in the records with each prefix. Package queuefmt describes them. */
const payloadOffsets = Object.entries({ "list/000": 29, "in/": 25, "timer/": 39, "job/": 0 });

/**
 * payloadsOf returns those of a queue's first jobs in each state, inside or outside an app.
 * @type {(keyspace: string, name: string, signal: AbortSignal) => Promise<string[]>}
 */
async function payloadsOf(keyspace, name, signal) {
  const queue = `${name.replace(/[%/]/g, encodeURIComponent)}/`;
  const scans = [`\x01\x19\x02${queue}`, queue].flatMap((keys) => payloadOffsets.map(async ([state, offset]) => {
    const { items } = await scanRecords({ keyspace, prefix: encode(keys + state) }, undefined, 50, signal);
    const withPayloads = items.filter((item) => offset === 0 || item.value.length > offset);
    return withPayloads.map((item) => printable(item.value.subarray(offset, offset + 2000)));
  }));

  // A grant may cover only one of the two places.
  await Promise.any(scans).catch((/** @type {AggregateError} */ e) => Promise.reject(e.errors[0]));
  return (await Promise.allSettled(scans)).flatMap((a) => a.status === "fulfilled" ? a.value : []);
}

const contents = new Requests();

// A button names a page of a table or, with a keyspace, a queue.
onButton($("apps"), async ({ name = "", keyspace, cursor = "" }) => {
  const signal = contents.next(), title = h("h2", {}, keyspace ? "The first jobs of " : "Records of ", userText(name));
  try {
    const page = keyspace ? "{}" : await tablePage(name, cursor, signal), { next } = JSON.parse(page);
    const rows = keyspace ? await payloadsOf(keyspace, name, signal) : elementsOf(memberOf(page, "records")).map((r) => visible(r.slice(0, 2000)));
    show($("contents"), h("div", { class: "title" }, title, next && h("button", { "data-name": name, "data-cursor": next }, "Next ›")),
      rows.length === 0 ? h("p", { class: "hint" }, "There are none.")
        : table("records", rows.map((row) => ({ cells: [{ label: "value", of: h("code", {}, userText(row)) }] })), "compact"));
  } catch (e) {
    if (!signal.aborted) show($("contents"), title, failure(messageOf(e)));
  }
  $("contents").scrollIntoView({ block: "nearest" });
});
