// The tab Activity: who uses the cluster, and what is running.

import { listActivity } from "./api.js";
import { $, failure, h, show, table, userText } from "./dom.js";
import { count, duration, messageOf, plural, rate } from "./text.js";

/** refreshActivity asks for the report and shows it, if the tab is open. */
export async function refreshActivity() {
  if ($("activity").hidden) return;
  try {
    const r = await listActivity(200);
    const counted = /** @type {const} */ (["queries", "calls", "watches", "holds", "jobs"]);
    show($("owners"), h("h2", {}, "Owners"), r.missing.map((text) => h("p", { class: "hint trouble" }, userText(text))),
      r.owners.length > 0 && table("owners", r.owners.map((o) => ({
        key: `owner ${o.name}`,
        cells: [
          { label: "owner", of: userText(o.name || "unknown") },
          { label: "connections", class: "number", of: count(o.connections) },
          { label: "requests", class: "number", of: rate(o.requests_per_second) },
          ...counted.map((label) => ({ label, class: "number", of: count(o[label]) })),
        ],
      })), "compact"));
    show($("running"), r.activities.length > 0 && [h("h2", {}, "Running"), table("activities", r.activities.map((a) => ({
      key: a.id,
      cells: [
        { label: "id", of: userText(a.id) },
        { label: "owner", of: userText(a.owner) },
        { label: "age", class: "number", of: duration(Math.max(0, Date.now() - Date.parse(a.started)) / 1000) },
        { label: "from", class: "more", of: a.address },
        { label: "keyspace", class: "more", of: userText(a.keyspace ?? "") },
        { label: "what", of: [userText(a.what ?? ""), " ", userText(a.detail ?? ""), a.requests && plural(a.requests, "request")] },
      ],
    })), "compact"), h("p", { class: "hint" }, r.truncated && "There are more; locus activity lists them. ",
      h("code", {}, "locus activity end ID"), " ends one.")]);
  } catch (e) {
    show($("owners"), failure(messageOf(e)));
    show($("running"));
  }
}
