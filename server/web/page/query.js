// The query box: its fields are the flags of locus query.

import { Requests, runQuery } from "./api.js";
import { decode, fromBase64, printable, visible } from "./bytes.js";
import { $, failure, field, h, show, table, userText } from "./dom.js";
import { elementsOf, memberOf } from "./json.js";
import { chosenScope } from "./scope.js";
import { count, duration, messageOf, plural } from "./text.js";

/**
 * @typedef {{name: string, relative_error?: number, standard_error?: number, count_error?: number}} ResultColumn
 * @typedef {object} Result
 * @property {ResultColumn[]} columns
 * @property {number} records
 * @property {number} matched
 * @property {number} groups
 * @property {{expression: string, records: number, reason?: string}[]} [skipped]
 * @property {{field: string, nearest?: string}[]} [missing]
 * @property {string[]} [notes]
 */

const maxRows = 1000;
const maxCell = 2000; // characters that are shown of one cell
const queries = new Requests();

/** queryOfForm leaves out the fields that are empty. The nodes split lists at their commas. */
function queryOfForm() {
  /** @param {string} name */
  const text = (name) => field(`query-${name}`).value.trim() || undefined;
  /** @param {string} name */
  const listIn = (name) => text(name) && [text(name)];
  return {
    where: text("where"), group_by: listIn("group"), aggregates: listIn("aggregates"), having: text("having"), select: listIn("select"),
    by: text("by"), offset: Number(text("offset")) || undefined, no_total: text("select") && true,
    // Top would change the order of groups, but it only shortens a projection. One more row tells that there are more.
    top: Number(text("top")) || (text("select") && maxRows + 1),
  };
}

/** submitQuery runs the query of the form, and cancels one that is running. */
export async function submitQuery() {
  const signal = queries.next(), begun = performance.now();
  $("cancel").hidden = false;
  show($("result"), h("p", { class: "hint", role: "status" }, "The query is running …"));
  try {
    const query = queryOfForm();
    const json = await runQuery(chosenScope(), query, signal);
    if (!signal.aborted) renderResult(json, query.select !== undefined, (performance.now() - begun) / 1000);
  } catch (e) {
    if (!signal.aborted) show($("result"), failure(messageOf(e)));
  }
  if (!signal.aborted) $("cancel").hidden = true;
}

/** clearQuery cancels a query that is running, and removes the result. */
export function clearQuery() {
  queries.next();
  $("cancel").hidden = true;
  show($("result"));
}

/** @type {(json: string, projection: boolean, seconds: number) => void} */
function renderResult(json, projection, seconds) {
  /** @type {Result} */
  const result = JSON.parse(json);
  const found = elementsOf(memberOf(json, "rows")), rows = found.slice(0, maxRows).map(elementsOf);
  const numeric = result.columns.map((_, i) => rows.every((row) => /^(-?\d|null)/.test(row[i])));
  const summary = [
    found.length > maxRows ? `The first ${count(maxRows)} rows` : plural(rows.length, "row"),
    result.groups > rows.length && ` of ${plural(result.groups, "group")}`,
    !projection && ` · ${count(result.matched)} of ${plural(result.records, "record")} matched`, // a projection stops early
    ` · ${duration(seconds)}`,
  ];
  show($("result"),
    h("p", { class: "summary", role: "status" }, summary),
    notesOf(result).map((note) => h("p", { class: "note" }, userText(visible(note)))),
    rows.length > 0 && table("result", rows.map((row) => ({
      cells: result.columns.map((c, i) => ({ label: visible(c.name), class: numeric[i] ? "number" : "", of: cellOf(row[i], c) })),
    })), "compact"),
    result.columns.map((c) => accuracyOf(c) && h("p", { class: "hint" }, userText(visible(c.name)), accuracyOf(c))));
}

/** @param {Result} result */
const notesOf = (result) => [
  ...(result.missing ?? []).map((m) => `No record has a field ${m.field}.${m.nearest ? ` Did you mean ${m.nearest}?` : ""}`),
  ...(result.skipped ?? []).map((s) =>
    `${s.expression} has the wrong type in ${plural(s.records, "record")}, and is treated as missing there${s.reason ? `: ${s.reason}` : "."}`),
  ...(result.notes ?? []),
];

/** @param {ResultColumn} c */
function accuracyOf(c) {
  /** @param {number} share */
  const percent = (share) => `${Number((share * 100).toPrecision(2))}%`;
  if (c.relative_error) return ` is approximate, within ${percent(c.relative_error)}.`;
  return c.standard_error ? ` is approximate, with a standard error of ${percent(c.standard_error)}.` : "";
}

/** @type {(json: string, column: ResultColumn) => HTMLElement} */
function cellOf(json, column) {
  if (json === "null") return h("small", {}, "null");
  // The further digits of an approximate quantile mean nothing.
  if (column.relative_error && /^-?\d+\.\d+$/.test(json)) return userText(String(Number(Number(json).toPrecision(4))));
  const text = column.count_error ? frequenciesOf(json) : scalarOf(json);
  return userText(text.length > maxCell ? `${text.slice(0, maxCell)}… (${count(text.length)} characters)` : text);
}

/**
 * scalarOf writes strings without quotes and bytes with escapes. All else stays JSON, so numbers keep their digits.
 * @param {string} json
 */
function scalarOf(json) {
  if (json.startsWith('"')) return visible(JSON.parse(json));
  const coded = /^\{"base64":"((?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?)"\}$/.exec(json);
  const data = coded && fromBase64(coded[1]);
  return data && decode(data) === null ? printable(data) : visible(json);
}

/**
 * frequenciesOf writes a result of topk as locus query does: "ORD 5603+12, DFW 5022+12".
 * @param {string} json
 */
function frequenciesOf(json) {
  const error = memberOf(json, "error");
  return elementsOf(memberOf(json, "values"))
    .map((f) => `${scalarOf(memberOf(f, "value"))} ${memberOf(f, "count")}${error === "0" ? "" : `+${error}`}`).join(", ");
}

$("cancel").addEventListener("click", () => {
  clearQuery();
  show($("result"), h("p", { class: "hint", role: "status" }, "The query was cancelled."));
});
