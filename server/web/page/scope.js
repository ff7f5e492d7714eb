// The choice of a keyspace and a prefix, which the key browser and the query box share.

import { ask } from "./api.js";
import { fromPrintable } from "./bytes.js";
import { $, field, h, onButton, show, userText } from "./dom.js";

/** @typedef {{keyspace: string, prefix: Uint8Array, tuple?: string}} Scope */

/** @type {{keyspace: string, prefix: string}[]} what the viewer may read, as readable.go describes it */
let grants = [{ keyspace: "", prefix: "" }];

/** @type {(pattern: string, name: string) => boolean} */
const matches = (pattern, name) => pattern === "" || pattern === name || (pattern.endsWith("*") && name.startsWith(pattern.slice(0, -1)));

/** @param {string} keyspace */
const prefixesIn = (keyspace) => [...new Set(grants.filter((g) => matches(g.keyspace, keyspace)).map((g) => g.prefix))].sort();

/** @returns {Scope} */
export function chosenScope() {
  const text = field("prefix").value;
  return { keyspace: field("keyspace").value, prefix: fromPrintable(text), tuple: /^\(.*\)$/.exec(text.trim())?.[0] };
}

/** loadGrants asks what the viewer may read. Without an answer everything is offered, and the cluster refuses the rest. */
export async function loadGrants() {
  const answer = await ask("readable.json", { signal: AbortSignal.timeout(5000) }).catch(() => null);
  if (answer?.ok) grants = await answer.json().catch(() => grants);
}

/**
 * offerKeyspaces fills the list of keyspaces with those that the viewer may read, and keeps the chosen one if it is there.
 * @param {string[]} names all keyspaces, with the best first choice first
 */
export function offerKeyspaces(names) {
  const list = field("keyspace"), chosen = list.value;
  const offered = names.filter((name) => prefixesIn(name).length > 0);
  show(list, offered.toSorted().map((name) => h("option", { value: name, "data-key": `option ${name}` }, name)));
  list.value = offered.includes(chosen) ? chosen : (offered[0] ?? "");
  if (list.value !== chosen) choose(list.value);
  renderPrefixes();
}

/**
 * choose selects a keyspace with the first prefix that the viewer may read, and tells the listeners of "scope".
 * @param {string} keyspace
 * @param {string} [prefix]
 */
function choose(keyspace, prefix = prefixesIn(keyspace)[0] ?? "") {
  field("prefix").value = prefix;
  renderPrefixes();
  $("scope").dispatchEvent(new Event("scope"));
}

function renderPrefixes() {
  const keyspace = field("keyspace").value, prefixes = prefixesIn(keyspace);
  $("scope").classList.toggle("empty", keyspace === "");
  if (keyspace === "") show($("granted"), "You have no permission to read any keyspace. An administrator can give you one with ", h("code", {}, "locus grant"), ".");
  else show($("granted"), !prefixes.includes("") && ["You may read the keys that begin with",
    prefixes.map((p) => [" ", h("button", { type: "button", "data-prefix": p }, h("code", {}, userText(p)))])]);
}

$("keyspace").addEventListener("change", () => choose(field("keyspace").value));
onButton($("granted"), ({ prefix }) => choose(field("keyspace").value, prefix));
