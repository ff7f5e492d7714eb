// The map of a keyspace: its ranges in key order, in rows like a text. A wider range has more data, a warmer one gets more
// requests. It is one canvas, because a browser would need a second for 10,000 elements.

import { h } from "./dom.js";
import { bytes, rate, sum } from "./text.js";

/** @typedef {import("./state.js").Keyspace} Keyspace */
/** @typedef {{i: number, x: number, w: number}} Tile The index of a range, and its position and width in its row. */
/** @typedef {[x: number, y: number, width: number, height: number]} Box */
/** @typedef {CanvasRenderingContext2D} Pen */

export const served = 0, fewReplicas = 1, unserved = 2, differing = 3;

// heatOf maps requests per second to 0…1. A range with the most, 2,500, is split unless the node was told otherwise.
export const hottest = 2500;
/** @param {number} requests */
const heatOf = (requests) => Math.min(1, (requests / hottest) ** 0.45);

/**
 * layout divides the ranges into rows of the same width. It returns a list of rows, and each is a list of tiles.
 * budget is its height in pixels, if there are many ranges; tallest is the greatest height of a row.
 * @type {(sizes: number[], width: number, budget: number, tallest: number) => {lines: Tile[][], height: number}}
 */
function layout(sizes, width, budget, tallest) {
  const n = sizes.length;
  const height = Math.max(5, Math.min(tallest, Math.sqrt((width * budget) / n)));
  const rows = Math.max(1, Math.ceil((n * height) / width));
  const mean = sum(sizes) / n || 1;
  const weights = sizes.map((b) => b + mean); // so that a range without data can be seen and hit
  const each = sum(weights) / rows;
  /** @type {Tile[][]} */
  const lines = [];
  let before = 0, row = -1;
  weights.forEach((w, i) => {
    const at = Math.min(rows - 1, Math.floor((before + w / 2) / each));
    if (at !== row) lines.push([]);
    row = at;
    lines[lines.length - 1].push({ i, x: 0, w });
    before += w;
  });
  for (const line of lines) {
    const scale = width / sum(line.map((c) => c.w));
    let x = 0;
    for (const cell of line) {
      cell.x = x;
      cell.w *= scale;
      x += cell.w;
    }
  }
  return { lines, height };
}

/**
 * isEmpty reports whether a user's keyspace has nothing to show, so that it can share a row with others.
 * @param {Keyspace} k
 */
const isEmpty = (k) => !k.own && k.id.length === 1 && k.state[0] === served && k.records[0] === 0 && k.size === 0 && k.load === 0;

/** @param {HTMLCanvasElement} canvas */
const penOf = (canvas) => /** @type {Pen} */ (canvas.getContext("2d"));

export class RangeMap {
  /** @type {Tile[][]} empty until the map is drawn */
  lines = [];
  height = 0; // of a row, in pixels
  dots = 1; // of the screen in a pixel
  prefix = ""; // of the starts of all ranges
  store = 0;
  /** @type {(i: number) => boolean} */
  stands = () => true;
  colour = colours();

  /**
   * chosen is called when the user selects a range, with its index, or -1.
   * @param {Keyspace} keyspace
   * @param {(at: number) => void} chosen
   */
  constructor(keyspace, chosen) {
    this.k = keyspace;
    this.canvas = /** @type {HTMLCanvasElement} */ (h("canvas", { tabindex: 0, role: "slider", "aria-valuemin": 1 }));
    this.head = h("div", { class: "title" });
    this.details = h("div", { class: "details" });
    this.element = h("div", { class: "keyspace" }, this.head, this.canvas, this.details);
    this.picture = document.createElement("canvas");
    this.selected = -1;
    this.hovered = -1;
    this.chosen = chosen;
    this.canvas.addEventListener("pointermove", (e) => this.hover(e.pointerType === "mouse" ? this.at(e) : -1));
    this.canvas.addEventListener("pointerleave", () => this.hover(-1));
    this.canvas.addEventListener("click", (e) => {
      const i = this.at(e);
      this.chosen(i === this.selected ? -1 : i);
    });
    this.canvas.addEventListener("keydown", (e) => this.key(e));
    new ResizeObserver(() => this.draw()).observe(this.element);
  }

  /**
   * update takes the data, the selected range or -1, and the store whose ranges stand out, or 0. stands says of an index
   * whether it is one of them.
   * @type {(keyspace: Keyspace, selected: number, store: number, stands: (i: number) => boolean) => void}
   */
  update(keyspace, selected, store, stands) {
    const same = this.lines.length > 0 && this.k === keyspace && this.store === store;
    if (!same) this.prefix = commonPrefix(keyspace.start.filter(Boolean));
    [this.k, this.selected, this.store, this.stands] = [keyspace, selected, store, stands];
    this.element.classList.toggle("empty", isEmpty(keyspace) && selected < 0);
    if (same) this.mark();
    else this.draw();
  }

  /** @param {number} i */
  hover(i) {
    if (i === this.hovered) return;
    this.hovered = i;
    this.canvas.title = i < 0 ? "" : rangeText(this.k, i);
    this.mark();
  }

  /**
   * at returns the index of the range under the pointer, or -1.
   * @param {MouseEvent} e
   */
  at(e) {
    const line = this.lines[Math.min(this.lines.length - 1, Math.max(0, Math.floor(e.offsetY / this.height)))];
    return (line.find((c) => e.offsetX < c.x + c.w) ?? line[line.length - 1]).i;
  }

  /** @param {KeyboardEvent} e */
  key(e) {
    const last = this.k.id.length - 1;
    const row = this.lines.findIndex((line) => line.some((c) => c.i === this.selected));
    /** @param {number} by */
    const vertical = (by) => {
      const from = this.lines[row]?.find((c) => c.i === this.selected);
      const to = this.lines[Math.max(0, Math.min(this.lines.length - 1, row + by))];
      return from && to ? (to.find((c) => from.x + from.w / 2 < c.x + c.w) ?? to[to.length - 1]).i : 0;
    };
    const to = {
      ArrowRight: () => this.selected + 1, ArrowLeft: () => this.selected - 1, ArrowDown: () => vertical(1), ArrowUp: () => vertical(-1),
      PageDown: () => vertical(10), PageUp: () => vertical(-10), Home: () => 0, End: () => last, Escape: () => -1,
    }[e.key];
    if (!to || e.ctrlKey || e.metaKey || e.altKey) return;
    e.preventDefault();
    this.chosen(e.key === "Escape" ? -1 : Math.max(0, Math.min(last, to())));
  }

  // draw draws everything anew, into a picture that mark shows.
  draw() {
    const width = this.element.clientWidth;
    if (!width) return;
    const { lines, height } = layout(this.k.bytes, width, width < 600 ? 560 : 320, this.k.own || isEmpty(this.k) ? 12 : 44);
    this.lines = lines;
    this.height = height;
    this.dots = window.devicePixelRatio || 1;
    this.picture.width = Math.round(width * this.dots);
    this.picture.height = Math.round(lines.length * height * this.dots);
    this.canvas.style.height = `${lines.length * height}px`;
    this.colour = colours();
    this.paint(penOf(this.picture), this.dots, this.colour);
    this.mark();
  }

  // mark shows the picture, with a frame around the selected range and the one under the pointer.
  mark() {
    if (this.lines.length === 0) return;
    const { canvas, picture, dots } = this;
    if (canvas.width !== picture.width || canvas.height !== picture.height) [canvas.width, canvas.height] = [picture.width, picture.height];
    const g = penOf(canvas);
    g.clearRect(0, 0, canvas.width, canvas.height);
    g.drawImage(picture, 0, 0);
    g.lineWidth = 2 * dots;
    for (const i of new Set([this.selected, this.hovered])) {
      const line = i < 0 ? -1 : this.lines.findIndex((cells) => cells[cells.length - 1].i >= i);
      const cell = this.lines[line]?.find((c) => c.i === i);
      if (!cell) continue;
      const [x, y, w, h] = this.box(line, cell);
      for (const out of [1, 0]) {
        g.strokeStyle = out ? this.colour.ground : this.colour.ink;
        g.strokeRect(x - out * dots, y - out * dots, w + 2 * out * dots, h + 2 * out * dots);
      }
    }
    this.describe();
  }

  /**
   * box returns the place of a cell in the picture: x, y, width and height.
   * @type {(line: number, cell: Tile) => Box}
   */
  box(line, cell) {
    const { dots, height } = this;
    const gap = Math.max(1, Math.round((height > 12 ? 1.5 : 0.6) * dots));
    const x = Math.round(cell.x * dots), y = Math.round(line * height * dots);
    return [x, y, Math.max(1, Math.round((cell.x + cell.w) * dots) - x - gap), Math.max(1, Math.round((line + 1) * height * dots) - y - gap)];
  }

  // describe tells screen readers where they are.
  describe() {
    const at = Math.max(0, this.selected);
    this.canvas.setAttribute("aria-label", `ranges of ${this.k.title}, in key order`);
    this.canvas.setAttribute("aria-valuemax", String(this.k.id.length));
    this.canvas.setAttribute("aria-valuenow", String(at + 1));
    this.canvas.setAttribute("aria-valuetext", rangeText(this.k, at));
  }

  /** @type {(g: Pen, dots: number, colour: ReturnType<typeof colours>) => void} */
  paint(g, dots, colour) {
    const k = this.k;
    /** @type {[Box, string][]} */
    const small = [];
    this.lines.forEach((cells, line) => {
      for (const cell of cells) {
        const { i } = cell, b = this.box(line, cell), lost = k.state[i] === unserved, differs = k.state[i] === differing;
        g.globalAlpha = !this.store || this.stands(i) ? 1 : 0.2;
        const ground = lost ? colour.lost : colour.heat(k.requests[i]);
        g.fillStyle = ground.fill;
        g.fillRect(...b);
        if (k.state[i] !== served) {
          if (this.height >= 12) this.hatch(g, b, dots, lost ? colour.ground : differs ? colour.lost.fill : colour.ink);
          else small.push([b, lost || differs ? colour.lost.fill : ground.fill]);
        }
        if (this.height >= 22 && cell.w >= 40) this.label(g, b, dots, i, ground.text);
      }
    });
    // A few small ranges in trouble are drawn larger than they are, and framed. Where there are many, they are seen anyway.
    const grow = small.length < k.id.length / 50 ? 2 * dots : 0;
    g.globalAlpha = 1;
    g.lineWidth = 1.5 * dots;
    g.strokeStyle = colour.ink;
    for (const [[x, y, w, h], fill] of small) {
      g.fillStyle = fill;
      g.fillRect(x - grow, y - grow, w + 2 * grow, h + 2 * grow);
      if (grow > 0) g.strokeRect(x - grow, y - grow, w + 2 * grow, h + 2 * grow);
    }
  }

  /**
   * hatch draws diagonal lines, so that colour is not the only sign of a range in trouble.
   * @type {(g: Pen, box: Box, dots: number, style: string) => void}
   */
  hatch(g, [x, y, w, hh], dots, style) {
    const step = Math.max(3, Math.min(7, this.height / 2)) * dots;
    g.save();
    g.beginPath();
    g.rect(x, y, w, hh);
    g.clip();
    g.beginPath();
    for (let at = x - hh; at < x + w; at += step) {
      g.moveTo(at, y + hh);
      g.lineTo(at + hh, y);
    }
    g.strokeStyle = style;
    g.lineWidth = Math.max(1, dots);
    g.stroke();
    g.restore();
  }

  /**
   * shorten cuts the start of a range to a width in pixels. What all ranges begin with is left out.
   * @type {(start: string, width: number) => string}
   */
  shorten(start, width) {
    const fits = Math.floor(width / 6.7); // the width of a character in the font below
    const text = start.length <= fits || this.prefix.length < 3 ? start : `…${start.slice(this.prefix.length)}`;
    return text.length <= fits ? text : `${text.slice(0, fits - 1)}…`;
  }

  /**
   * label writes the start of a range into it, and below that its load, or its size if the keyspace has no load.
   * @type {(g: Pen, box: Box, dots: number, i: number, ink: string) => void}
   */
  label(g, [x, y, w, hh], dots, i, ink) {
    g.save();
    g.beginPath();
    g.rect(x, y, w - 3 * dots, hh);
    g.clip();
    g.fillStyle = ink;
    g.textBaseline = "middle";
    g.direction = "ltr";
    g.font = `600 ${11 * dots}px ui-monospace, Menlo, Consolas, monospace`;
    const start = this.shorten(this.k.start[i], w / dots - 10);
    const two = start !== "" && hh >= 36 * dots;
    g.fillText(start, x + 6 * dots, y + hh * (two ? 0.32 : 0.5));
    if (two || start === "") {
      g.font = `${11 * dots}px system-ui, sans-serif`;
      g.fillText(this.k.load ? rate(this.k.requests[i]) : bytes(this.k.bytes[i]), x + 6 * dots, y + hh * (two ? 0.7 : 0.5));
    }
    g.restore();
  }
}

/**
 * commonPrefix returns what all texts begin with.
 * @param {string[]} texts
 */
function commonPrefix(texts) {
  let prefix = texts[0] ?? "";
  for (const text of texts) {
    while (!text.startsWith(prefix)) prefix = prefix.slice(0, -1);
  }
  return prefix;
}

/**
 * rangeText describes a range in a line.
 * @type {(k: Keyspace, i: number) => string}
 */
function rangeText(k, i) {
  const what = k.id[i] ? `range ${k.id[i]}` : "no range is known";
  const trouble = ["", ", too few replicas", ", no leaseholder", ", its replicas differ"][k.state[i]];
  const bounds = k.name && `, from ${k.start[i] || "the start"} to ${k.start[i + 1] ?? "the end"}`;
  return `${what}${bounds}, ${bytes(k.bytes[i])}, ${rate(k.requests[i])}${trouble}`;
}

// colours reads the palette of the style, which differs between light and dark. Each ground has the colour of texts on it:
// black or white, whichever differs more.
function colours() {
  const style = getComputedStyle(document.documentElement);
  /** @param {string} property */
  const read = (property) => style.getPropertyValue(property).trim();
  /** @param {number[]} rgb */
  const ground = (rgb) => ({ fill: `rgb(${rgb.join(" ")})`, text: luminance(rgb) > 0.18 ? "#111" : "#fff" });
  const stops = [0, 1, 2, 3, 4].map((i) => parseColour(read(`--heat${i}`)));
  const steps = 64;
  const heat = Array.from({ length: steps + 1 }, (_, step) => {
    const place = (step / steps) * (stops.length - 1), low = Math.min(stops.length - 2, Math.floor(place));
    return ground(stops[low].map((c, i) => Math.round(c + (stops[low + 1][i] - c) * (place - low))));
  });
  return {
    ink: read("--ink"), ground: read("--card"), lost: ground(parseColour(read("--bad"))),
    heat: (/** @type {number} */ requests) => heat[Math.round(heatOf(requests) * steps)],
  };
}

/** @param {string} hex */
const parseColour = (hex) => [1, 3, 5].map((i) => parseInt(hex.slice(i, i + 2), 16));

/**
 * luminance is that of WCAG 2. Above 0.18 black has the higher contrast.
 * @param {number[]} rgb
 */
function luminance(rgb) {
  const [r, g, b] = rgb.map((c) => (c / 255 <= 0.04045 ? c / 255 / 12.92 : ((c / 255 + 0.055) / 1.055) ** 2.4));
  return 0.2126 * r + 0.7152 * g + 0.0722 * b;
}

