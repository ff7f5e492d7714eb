import { randomUUID } from "node:crypto";

// Node.js 20 gives a reviver or a replacer no access to the text of a number. Large integers therefore pass through
// JSON as strings with a random prefix, which never leaves this module.
const mark = randomUUID();
const marked = new RegExp(`"${mark}([^"]+)"`, "g");
const stringOrNumber = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Like JSON.parse, but an integer beyond Number.MAX_SAFE_INTEGER becomes a bigint. */
export function parseJSON<T = unknown>(text: string): T {
  const plain = JSON.parse(text) as T; // This also reports syntax errors against the original text.
  if (!/(?<![\d."])\d{16}/.test(text)) return plain;
  const quoted = text.replace(stringOrNumber, (token) =>
    /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${mark}${token}"` : token,
  );
  return JSON.parse(quoted, (_, value: unknown) =>
    typeof value === "string" && value.startsWith(mark) ? BigInt(value.slice(mark.length)) : value,
  ) as T;
}

/** Like JSON.stringify, but also writes bigints, maps, sets and bytes (in base64), and refuses what would become null. */
export function stringifyJSON(value: unknown): string {
  const text = JSON.stringify(value, replacer) as string | undefined;
  if (text === undefined) throw new TypeError(`a value of type ${typeof value} cannot be written as JSON`);
  return text.replace(marked, "$1");
}

function replacer(this: Record<string, unknown>, name: string, value: unknown): unknown {
  const original = this[name]; // The argument has already been through toJSON.
  if (original instanceof Uint8Array) return Buffer.from(original).toString("base64");
  if (typeof original === "bigint") return `${mark}${original}`;
  if (original instanceof Date && value === null) throw new RangeError("an invalid Date cannot be written as JSON");
  if (value instanceof Map) return Object.fromEntries(value);
  if (value instanceof Set) return [...value];
  if (typeof value !== "number") return value;
  if (!Number.isFinite(value)) throw new RangeError(`${value} cannot be written as JSON`);
  // With an exponent, a number that may have been rounded is not taken for an exact integer.
  return Math.abs(value) > Number.MAX_SAFE_INTEGER ? mark + value.toExponential() : value;
}
