// The rows of an app's tables, with a column for each field.

import { Requests, tablePage } from "./api.js";
import { visible } from "./bytes.js";
import { $, failure, h, onButton, show, table, userText } from "./dom.js";
import { elementsOf, memberOf } from "./json.js";
import { messageOf } from "./text.js";

const maxColumns = 100;
const cellCharacters = 200; // characters

const rowRequests = new Requests();
let rowsApp = "";
/** @type {import("./state.js").App["tables"]} */
let specs = {};
let chosenTable = "";
/** @type {string[]} the cursors of the pages up to the one that is shown */
let cursors = [];

/**
 * offerTables shows the first table of an app, unless one of its tables is shown already. Rows are read only on a
 * click, so they do not move while somebody reads them.
 * @type {(app: string, tables: typeof specs) => void}
 */
export function offerTables(app, tables) {
  const names = Object.keys(tables), keep = app === rowsApp && names.includes(chosenTable);
  rowsApp = app;
  specs = tables;
  $("app-rows").hidden = names.length === 0;
  if (keep) renderTableButtons();
  else if (names.length > 0) chooseTable(names[0]);
}

function renderTableButtons() {
  show($("app-tables"), Object.keys(specs).map((name) =>
    h("button", { "data-table": name, "aria-pressed": String(name === chosenTable) }, userText(name))));
}

/** @param {string} name */
function chooseTable(name) {
  chosenTable = name;
  cursors = [""];
  renderTableButtons();
  loadRows();
}

async function loadRows() {
  const signal = rowRequests.next();
  show($("app-pages")); // the buttons belong to the rows that are being replaced
  try {
    const page = await tablePage(`${rowsApp}:${chosenTable}`, cursors.at(-1) ?? "", signal);
    const { next } = JSON.parse(page);
    const rows = elementsOf(memberOf(page, "records")).map(fieldsOf);
    show($("app-records"), rows.length > 0 ? rowTable(rows) : h("p", { class: "hint" }, "There are no rows."));
    show($("app-pages"),
      h("button", { disabled: cursors.length === 1 }, "‹ Previous"),
      h("small", {}, `page ${cursors.length}`),
      h("button", { "data-next": next, disabled: !next }, "Next ›"));
  } catch (e) {
    if (!signal.aborted) show($("app-records"), failure(messageOf(e)));
  }
}

/**
 * fieldsOf returns the JSON of each field of a row, by name.
 * @param {string} row
 * @returns {Map<string, string>}
 */
function fieldsOf(row) {
  const elements = elementsOf(row);
  return new Map(elements.flatMap((name, i) => (i % 2 === 0 ? [[JSON.parse(name), elements[i + 1]]] : [])));
}

/**
 * rowTable has the key's fields first, then the declared fields, and then any others that these rows have.
 * @param {Map<string, string>[]} rows
 */
function rowTable(rows) {
  const { key, fields = [] } = specs[chosenTable];
  const declared = [...key, ...fields].map((field) => field.slice(0, field.lastIndexOf(":")).split(".")[0]);
  const columns = [...new Set([...declared, ...rows.flatMap((row) => [...row.keys()])])].slice(0, maxColumns);
  return table("rows", rows.map((row) => ({
    cells: columns.map((name) => ({ label: visible(name), of: fieldCell(row.get(name)) })),
  })), "compact");
}

/** fieldCell shows a string without its quotes, and any other value as JSON. A missing field is empty. */
function fieldCell(json = "") {
  if (json === "null") return h("small", {}, json);
  const text = json.startsWith('"') ? JSON.parse(json) : json;
  const shown = visible(text.slice(0, cellCharacters)) + (text.length > cellCharacters ? "…" : "");
  return h("bdi", { title: shown }, shown);
}

onButton($("app-tables"), (data) => chooseTable(data.table ?? ""));
onButton($("app-pages"), ({ next }) => {
  if (next) cursors.push(next);
  else cursors.pop();
  loadRows();
});
