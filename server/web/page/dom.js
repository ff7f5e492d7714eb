// Elements are made of texts, and never of HTML: keys, values and names can have any characters.

/** @typedef {Node | string | number | boolean | null | undefined | unknown[]} Content Lists may be nested. */
/** @typedef {{label: string, of: Content, class?: string}} Cell Those of the class "more" are left out on a phone. */
/** @typedef {{key?: string, class?: string, cells: Cell[]}} Row */

/** @param {string} id of an element of page.html */
export const $ = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {string} id of an input or a select of page.html */
export const field = (id) => /** @type {HTMLInputElement} */ ($(id));

/**
 * nodesIn keeps the nodes and the texts, so that `condition && element` can be written for any falsy condition.
 * @param {unknown[]} content
 * @returns {(Node | string)[]}
 */
const nodesIn = (content) => content.flatMap((c) => (Array.isArray(c) ? nodesIn(c) : c instanceof Node || (typeof c === "string" && c) ? [c] : []));

const svgTags = new Set(["svg", "path", "line", "text"]);

/**
 * h makes an element. An attribute whose name begins with two hyphens is a property of its style.
 * @param {string} tag
 * @param {Record<string, string | number | boolean | undefined>} [attributes]
 * @param {Content[]} children
 */
export function h(tag, attributes = {}, ...children) {
  const e = /** @type {HTMLElement} */ (document.createElementNS(`http://www.w3.org/${svgTags.has(tag) ? "2000/svg" : "1999/xhtml"}`, tag));
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("--")) e.style.setProperty(name, String(value));
    else if (value !== undefined && value !== false) e.setAttribute(name, value === true ? "" : String(value));
  }
  for (const child of nodesIn(children)) e.append(child);
  return e;
}

/**
 * userText is users' text. It has a direction of its own, so that it can't turn the text around it.
 * @param {string} text
 */
export const userText = (text) => h("bdi", {}, text);

/** @param {Node | null} node */
const keyOf = (node) => (node instanceof Element ? node.getAttribute("data-key") : null);

/**
 * show replaces the content of an element, but touches only what has changed: focus and selections stay.
 * @param {HTMLElement} parent
 * @param {Content[]} children
 */
export function show(parent, ...children) {
  const focused = keyOf(document.activeElement);
  patchChildren(parent, h("div", {}, children));
  if (focused && keyOf(document.activeElement) !== focused) {
    /** @type {HTMLElement | null} */ (parent.querySelector(`[data-key="${CSS.escape(focused)}"]`))?.focus({ preventScroll: true });
  }
  parent.hidden = !parent.hasChildNodes();
}

/** @type {(old: Node, now: Node) => void} */
function patchChildren(old, now) {
  const wanted = [...now.childNodes];
  while (old.childNodes.length > wanted.length) old.lastChild?.remove();
  wanted.forEach((child, i) => {
    if (i < old.childNodes.length) patch(old.childNodes[i], child);
    else old.appendChild(child);
  });
}

/** @type {(old: ChildNode, now: ChildNode) => void} */
function patch(old, now) {
  if (old.nodeName !== now.nodeName || keyOf(old) !== keyOf(now)) old.replaceWith(now);
  else if (old instanceof Element) patchElement(/** @type {HTMLElement} */ (old), /** @type {HTMLElement} */ (now));
  else if (old.nodeValue !== now.nodeValue) old.nodeValue = now.nodeValue;
}

/** @type {(old: HTMLElement, now: HTMLElement) => void} */
function patchElement(old, now) {
  for (const { name } of [...old.attributes]) {
    if (name !== "style" && !now.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of now.attributes) {
    if (name !== "style" && old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  if (old.style.cssText !== now.style.cssText) old.style.cssText = now.style.cssText;
  patchChildren(old, now);
}

/**
 * table keeps its roles where a phone's style turns rows into blocks. It scrolls sideways rather than break words.
 * @param {string} caption
 * @param {Row[]} rows at least one
 * @param {string} [style]
 */
export function table(caption, rows, style) {
  return h("div", { class: "scrolls" }, h("table", { role: "table", "aria-label": caption, class: style },
    h("thead", { role: "rowgroup" }, h("tr", { role: "row" },
      rows[0].cells.map((c) => h("th", { role: "columnheader", class: c.class }, c.label)))),
    h("tbody", { role: "rowgroup" }, rows.map((row) => h("tr", { role: "row", class: row.class, "data-key": row.key },
      row.cells.map((c) => h("td", { role: "cell", class: c.class, "data-label": c.label }, c.of)))))));
}

/**
 * meter is a bar behind a text. part is between 0 and 1.
 * @type {(part: number, ...text: Content[]) => HTMLElement}
 */
export const meter = (part, ...text) => h("span", { class: "meter", "--part": `${Math.round(Math.min(1, part) * 100)}%` }, ...text);

/**
 * figure is a card with one large value.
 * @type {(label: string, value: string, more: string) => Content}
 */
export const figure = (label, value, more) =>
  h("div", { class: "figure" }, h("span", {}, label), h("b", {}, value), " ", h("small", {}, more));

/**
 * term is an entry of a description list.
 * @type {(label: string, ...of: Content[]) => Content}
 */
export const term = (label, ...of) => [h("dt", {}, label), h("dd", {}, ...of)];

/**
 * failure shows the message of an error, which may quote users' text over several lines.
 * @param {string} message
 */
export const failure = (message) => h("p", { class: "state bad failure", role: "alert" }, userText(message));

/**
 * onButton handles the clicks on all buttons inside an element, including those that are added later.
 * @param {HTMLElement} parent
 * @param {(data: DOMStringMap) => void} handle gets the button's data attributes
 */
export function onButton(parent, handle) {
  parent.addEventListener("click", (e) => {
    const button = e.target instanceof Element && e.target.closest("button");
    if (button) handle(button.dataset);
  });
}
