// The key browser: the records with a prefix, page by page, and one record as a whole.

import { Requests, getRecord, scanRecords } from "./api.js";
import { decode, hexDump, printable, visible } from "./bytes.js";
import { $, failure, h, onButton, show, table, term, userText } from "./dom.js";
import { indented } from "./json.js";
import { chosenScope } from "./scope.js";
import { bytes, count, messageOf } from "./text.js";

/** @typedef {import("./api.js").Item} Item */
/** @typedef {"JSON" | "text" | "hex"} Format */

const pageSize = 50;
const previewBytes = 200;

/**
 * A page knows the one before it, because a scan can only continue after a key.
 * @typedef {{scope: import("./scope.js").Scope, after?: Uint8Array, skipped: number, previous?: Place}} Place
 * @type {{place: Place, items: Item[], more: boolean} | null}
 */
let listed = null;
/** @type {Item | null} */
let opened = null;
const scans = new Requests(), gets = new Requests();

/** browse shows the first page of the chosen keyspace and prefix. */
export const browse = () => list({ scope: chosenScope(), skipped: 0 });

/** @param {Place} place */
async function list(place) {
  closeRecord();
  const signal = scans.next();
  if (place.scope.keyspace === "") return show($("records"));
  $("records").setAttribute("aria-busy", "true");
  try {
    listed = { place, ...(await scanRecords(place.scope, place.after, pageSize, signal)) };
    renderList();
  } catch (e) {
    if (signal.aborted) return;
    listed = null;
    show($("records"), failure(messageOf(e)));
  }
  $("records").removeAttribute("aria-busy");
}

function renderList() {
  if (!listed) return;
  const { place, items, more } = listed;
  const none = place.previous ? "There are no more records." : place.scope.prefix.length ? "No key begins with this prefix." : "The keyspace is empty.";
  show($("records"),
    h("div", { class: "title" },
      h("span", { role: "status" }, items.length ? `Records ${count(place.skipped + 1)} to ${count(place.skipped + items.length)}` : none),
      h("span", { class: "buttons" },
        h("button", { "data-turn": "previous", "data-key": "previous page", disabled: !place.previous }, "‹ Previous"),
        h("button", { "data-turn": "next", "data-key": "next page", disabled: !more }, "Next ›"))),
    items.length > 0 && table("records", items.map((item, i) => ({
      class: opened && printable(opened.key) === printable(item.key) ? "chosen" : "",
      cells: [
        { label: "key", of: h("button", { class: "link", "data-open": i, "data-key": `record ${i}` }, h("code", {}, userText(item.tuple ?? printable(item.key)))) },
        { label: "value", class: "preview", of: h("code", {}, userText(preview(item.value))) },
        { label: "size", class: "number more", of: bytes(item.value.length) },
      ],
    })), "compact"));
}

/**
 * preview writes the beginning of a value, without cutting a character.
 * @param {Uint8Array} value
 */
function preview(value) {
  let end = previewBytes;
  while (end > previewBytes - 3 && (value[end] & 0xc0) === 0x80) end--;
  return printable(value.subarray(0, end)) + (value.length > end ? "…" : "");
}

/**
 * openRecord reads a record again, because it may have changed since it was listed.
 * @type {(keyspace: string, item: Item) => Promise<void>}
 */
async function openRecord(keyspace, { key, tuple }) {
  const signal = gets.next();
  try {
    opened = { ...(await getRecord(keyspace, key, signal)), tuple };
    renderRecord(opened);
  } catch (e) {
    if (signal.aborted) return;
    opened = null;
    show($("record"), failure(messageOf(e)));
  }
  renderList();
  $("record").scrollIntoView({ block: "nearest" });
}

function closeRecord() {
  gets.next();
  opened = null;
  show($("record"));
}

/**
 * @param {Item} item
 * @param {string} [wanted] a Format; by default the first that suits the value
 */
function renderRecord(item, wanted) {
  const text = decode(item.value), json = text === null ? null : indented(text);
  const binary = text === null || /(?![\t\n\r])\p{Cc}/u.test(text);
  /** @type {Format[]} */
  const formats = json !== null ? ["JSON", "text", "hex"] : binary ? ["hex", "text"] : ["text", "hex"];
  const format = wanted ?? formats[0];
  const shown = format === "hex" ? hexDump(item.value) : text === null ? printable(item.value) : visible(format === "JSON" ? json ?? "" : text, "\n\t");
  show($("record"),
    h("div", { class: "title" }, h("h3", {}, h("code", {}, userText(item.tuple ?? printable(item.key)))),
      h("button", { "data-close": true, "aria-label": "close" }, "×")),
    h("dl", {},
      term("written", utcTime(parseInt(item.timestamp, 10))),
      term("timestamp", h("code", {}, item.timestamp)),
      term("expires", item.expires ? utcTime(item.expires) : "never"),
      term("size", `${count(item.value.length)} B`)),
    item.value.length > 0 && [
      h("div", { class: "buttons" }, formats.map((f) => h("button", { "data-format": f, "data-key": `as ${f}`, "aria-pressed": String(f === format) }, f))),
      h("pre", { class: format === "hex" ? "hex" : "", dir: "ltr", tabindex: 0, "aria-label": "value" }, shown),
    ]);
}

/** @param {string | number} time in the format of RFC 3339, or in Unix milliseconds */
const utcTime = (time) => `${new Date(time).toISOString().slice(0, 19).replace("T", " ")} UTC`;

onButton($("keys"), ({ turn, open, format, close }) => {
  if (!listed) return;
  const { place, items } = listed;
  if (turn === "next") list({ scope: place.scope, after: items.at(-1)?.key, skipped: place.skipped + items.length, previous: place });
  if (turn === "previous" && place.previous) list(place.previous);
  if (open) openRecord(place.scope.keyspace, items[Number(open)]);
  if (format && opened) renderRecord(opened, format);
  if (close !== undefined) {
    closeRecord();
    renderList();
  }
});
