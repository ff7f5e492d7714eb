// Keys and values are bytes. They are shown as the commands show them: text as it is, and other bytes as \xNN.

const utf8 = new TextEncoder();

/** Control characters, and those that end a line or change the direction of what follows. */
const unprintable = /[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu;

/** @param {string} text */
export const encode = (text) => utf8.encode(text);

/** @param {string} text */
export const fromBase64 = (text) => Uint8Array.from(atob(text), (c) => c.charCodeAt(0));

/** @param {Uint8Array} data */
export const toBase64 = (data) => btoa(Array.from(data, (b) => String.fromCharCode(b)).join(""));

/** @param {number} byte */
const hex = (byte) => byte.toString(16).padStart(2, "0");

/** @param {Uint8Array} data */
const escapes = (data) => Array.from(data, (b) => `\\x${hex(b)}`).join("");

/**
 * decode returns the text of some bytes, or null if they are not UTF-8.
 * @param {Uint8Array} data
 */
export function decode(data) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data);
  } catch {
    return null;
  }
}

/**
 * visible escapes the unprintable characters of a text.
 * @param {string} text
 * @param {string} [except] characters that stay
 */
export const visible = (text, except = "") => text.replace(unprintable, (c) => (except.includes(c) ? c : escapes(encode(c))));

/**
 * printable writes any bytes as one line, which fromPrintable reads.
 * @param {Uint8Array} data
 */
export function printable(data) {
  const text = decode(data) ?? Array.from(data, (b) => String.fromCharCode(b < 0x80 ? b : 0xdc00 + b)).join("");
  // The lone surrogates stand for the bytes above ASCII of data that is not UTF-8. No decoded text has any.
  return visible(text.replace(/\\(?=x[0-9a-fA-F]{2})/g, "\\x5c")).replace(/\p{Cs}/gu, (c) => `\\x${hex(c.charCodeAt(0) - 0xdc00)}`);
}

/** @param {string} text in which \xNN is a byte */
export const fromPrintable = (text) =>
  Uint8Array.from(text.split(/\\x([0-9a-fA-F]{2})/).flatMap((part, i) => (i % 2 ? [parseInt(part, 16)] : [...encode(part)])));

/**
 * hexDump writes lines of an offset, 16 bytes, and those of them that are printable ASCII.
 * @param {Uint8Array} data
 */
export function hexDump(data) {
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const line = [...data.subarray(at, at + 16)];
    const ascii = line.map((b) => (b >= 0x20 && b < 0x7f ? String.fromCharCode(b) : ".")).join("");
    lines.push(`${at.toString(16).padStart(5, "0")}  ${line.map(hex).join(" ").padEnd(47)}  ${ascii}`);
  }
  return lines.join("\n");
}
