// The engine's localeCompare orders by code point, which puts "Zoe" before "adam". This replacement compares on the
// three levels of Unicode's default order: letters, then accents, then case. Letters outside the Latin script are
// ordered by their code points.

/** The signs and the accents are listed in ascending order. Signs come before digits and letters. */
const signs = "\t\n\r _-–—,;:!?.'\"()[]{}@*/\\&#%`^+<=>|~$£€";
const accents = "\u0301\u0300\u0306\u0302\u030c\u030a\u0308\u030b\u0303\u0307\u0338\u0327\u0328\u0304\u0335";
/** These characters have no decomposition, but are ordered as if they had. */
const variants: Record<string, string> = {
  ß: "ss\u0335", æ: "ae\u0335", œ: "oe\u0335", ø: "o\u0338", ł: "l\u0335", đ: "d\u0335", "’": "'",
};

/**
 * The strings that replace signs in a comparison. The most common signs (space, "-", "." and "/") are already in order
 * by code point, and stay as they are. Any other sign becomes the last common sign before it (or "\0"), followed by a
 * high code that gives its rank.
 */
const weights: Record<string, string> = {};
let common = "\0";
for (const [i, sign] of [...signs].entries()) {
  if (" -./".includes(sign)) common = sign;
  else weights[sign] = common + String.fromCharCode(0xffc0 + i);
}

const decompose = (text: string): string =>
  text.toLowerCase().normalize("NFD").replace(/[ßæœøłđ’]/g, (c) => variants[c]!);
const accentsOf = (text: string): string =>
  decompose(text).replace(/./gs, (c) => String.fromCharCode(accents.indexOf(c) + 1));
const compare = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);

/** The results of lettersOf are cached, because a sort compares each string many times. */
const cache = new Map<string, string>();
const maxCachedChars = 200_000;
let cachedChars = 0;

/** Returns the key for the first level of a comparison, which ignores accents and case. */
function lettersOf(text: string): string {
  const letters = /^[a-zA-Z\d ./:-]*$/.test(text)
    ? text.toLowerCase().replaceAll(":", weights[":"]!)
    : decompose(text).replace(/[^a-z\d ./-]/g, (c) => (c >= "\u0300" && c <= "\u036f" ? "" : (weights[c] ?? c)));
  if ((cachedChars += text.length + 32) < maxCachedChars) cache.set(text, letters);
  return letters;
}

export function localeCompare(this: string, other: string, locale?: unknown, options?: unknown): number {
  if (locale ?? options)
    throw new RangeError("localeCompare takes no locale or options, because functions have no Intl");
  const a = "" + this;
  const b = "" + other;
  if (a === b) return 0;

  // The last comparison decides by case. Its operands are swapped, so that lower case comes first.
  const byLetters = compare(cache.get(a) ?? lettersOf(a), cache.get(b) ?? lettersOf(b));
  return byLetters || compare(accentsOf(a), accentsOf(b)) || compare(b.normalize("NFD"), a.normalize("NFD"));
}
