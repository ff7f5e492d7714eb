// Quantities as texts, in the units of the commands.

/** @param {number} n */
export function bytes(n) {
  for (const unit of ["B", "kB", "MB", "GB"]) {
    if (n < 999.5) return significant(n, unit);
    n /= 1000;
  }
  return significant(n, "TB");
}

/** @type {(n: number, unit: string) => string} */
const significant = (n, unit) => `${n.toFixed(unit === "B" || n >= 99.5 ? 0 : 1)} ${unit}`;

/** @param {number} n */
export const count = (n) => n.toLocaleString("en-US");

/** @type {(n: number, noun: string) => string} */
export const plural = (n, noun) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;

/**
 * rate has two significant digits: requests are sampled, so more would say nothing.
 * @param {number} n
 */
export function rate(n) {
  if (n >= 100) {
    const unit = 10 ** (Math.floor(Math.log10(n)) - 1);
    n = Math.round(n / unit) * unit;
  }
  return `${count(Math.round(n))}/s`;
}

/** @param {number} seconds */
export function duration(seconds) {
  if (seconds === 0) return "0 s";
  if (seconds < 0.001) return `${Math.round(seconds * 1e6)} µs`;
  if (seconds < 0.01) return `${(seconds * 1000).toFixed(1)} ms`;
  if (seconds < 1) return `${Math.round(seconds * 1000)} ms`;
  if (seconds < 10) return `${seconds.toFixed(1)} s`;
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return `${Math.round(seconds / 3600)} h`;
}

/**
 * clockOffset writes whole milliseconds, with a sign unless they round to zero.
 * @param {number} seconds
 */
export function clockOffset(seconds) {
  const ms = Math.round(Math.abs(seconds) * 1000);
  return `${ms === 0 ? "" : seconds < 0 ? "−" : "+"}${count(ms)} ms`;
}

/** @param {number} id */
export const storeName = (id) => `s${id}`;

/** @param {number[]} list */
export const sum = (list) => list.reduce((a, b) => a + b, 0);

/** @param {unknown} e what was thrown */
export const messageOf = (e) => (e instanceof Error ? e.message : String(e));
