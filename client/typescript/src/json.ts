import { Decimal, isDecimal } from "./decimal.js";

/** A double holds any 15 digits with an exponent of two digits. This finds the other numbers, and some text in strings. */
const longNumber = /(?<![\w."+-])-?\d(?:[\d.]{15}|[\d.]*[eE][+-]?\d{3})[\d.eE+-]*/g;
const integer = /^-?\d+$/;

/** Like JSON.parse, but an integer beyond 2^53 becomes a bigint, and another number that would be rounded a Decimal. */
export function parseJSON<T = unknown>(text: string): T {
  if (text.match(longNumber)?.some(isRounded)) return JSON.parse(text, reviver) as T;
  return JSON.parse(text) as T; // This is faster without a reviver.
}

function reviver(_name: string, value: unknown, { source }: { source?: string }): unknown {
  if (typeof value !== "number" || source === undefined || !isRounded(source)) return value;
  return integer.test(source) ? BigInt(source) : Decimal.from(source);
}

/** Returns whether a JSON number may have another value after it has been a `number`. */
function isRounded(token: string): boolean {
  if (integer.test(token)) return !Number.isSafeInteger(Number(token));
  const printed = String(Number(token));
  return printed !== token && significantDigits(printed) !== significantDigits(token);
}

function significantDigits(token: string): string {
  return /[1-9](\d*[1-9])?/.exec(token.replace(/\.|e.*/gi, ""))?.[0] ?? "";
}

/** Like JSON.stringify, but also writes bigints, maps, sets and bytes (in base64), and refuses what would become null. */
export function stringifyJSON(value: unknown): string {
  const text = JSON.stringify(value, replacer) as string | undefined;
  if (text === undefined) throw new TypeError(`a value of type ${typeof value} cannot be written as JSON`);
  return text;
}

function replacer(this: Record<string, unknown>, name: string, value: unknown): unknown {
  const original = this[name]; // The argument has already been through toJSON.
  if (original instanceof Uint8Array) return Buffer.from(original).toString("base64");
  if (typeof original === "bigint") return JSON.rawJSON(String(original));
  if (isDecimal(original)) return Decimal.from(original.$decimal).toJSON();
  if (original instanceof Date && value === null) throw new RangeError("an invalid Date cannot be written as JSON");
  if (value instanceof Map) return Object.fromEntries(value);
  if (value instanceof Set) return [...value];
  if (typeof value !== "number") return value;
  if (!Number.isFinite(value)) throw new RangeError(`${value} cannot be written as JSON`);
  // With an exponent, a number that may have been rounded is not taken for an exact integer.
  return Math.abs(value) > Number.MAX_SAFE_INTEGER ? JSON.rawJSON(value.toExponential()) : value;
}
