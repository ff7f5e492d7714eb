// The parts of the codecs that the adapter leaves to JavaScript.

import { Decimal } from "../decimal.js";
import { Format, host, rawJSON, toBase64 } from "../host.js";

const { parse, stringify } = JSON;

/** Returns the value of a JSON number that does not fit a `number`. The adapter has checked its syntax. */
export function exact(text: string, integer: boolean): bigint | Decimal {
  return integer ? BigInt(text) : new (Decimal as unknown as new (text: string) => Decimal)(text);
}

/** This is the engine's JSON.stringify, except that the adapter writes the numbers. */
function stringifyExactly(value: unknown, replacer?: unknown, space?: string | number): string {
  if (Array.isArray(replacer)) return stringify(value, replacer, space);
  const replace = function (this: unknown, key: string, part: unknown): unknown {
    if (typeof replacer === "function") part = replacer.call(this, key, part);
    const isNumber = typeof part === "bigint" || Number.isFinite(part);
    return isNumber ? rawJSON(host.convert(Format.standard, part, Format.text)) : part;
  };
  return stringify(value, replace, space);
}

/** Returns the JSON of a value that is not plain, or "" to leave it out. JSON.stringify would lose several of these. */
export function special(value: unknown, name: string | undefined, format: Format): string {
  const write = (plain: unknown): string => host.convert(format, plain, Format.text);
  const refuse = (what: string): never => {
    throw new TypeError(`${name === undefined ? "the value" : `the field "${name}"`} is ${what}`);
  };
  if (format === Format.json) {
    if (typeof value === "number") refuse(`${value}, which JSON cannot hold`);
    if (value instanceof Promise) refuse("a promise that lacks an await");
    if (value instanceof Date && Number.isNaN(value.getTime())) refuse("an invalid Date");
    if (value instanceof Uint8Array) return write(toBase64(value));
    const object = value as { toJSON?: unknown };
    if (typeof object.toJSON === "function") return write(object.toJSON(name ?? ""));
    if (value instanceof Map) {
      const fields: object = Object.fromEntries(value);
      return Object.keys(fields).length === value.size ? write(fields) : refuse("a Map with keys that are equal as strings");
    }
    if (Symbol.iterator in object && !(object instanceof String)) return write([...(object as Iterable<unknown>)]);
    const isProxy = Object.prototype.toString.call(object) === "[object Object]" && !("rawJSON" in object);
    if (isProxy) return write({ ...object });
  }
  return stringifyExactly(value) ?? "";
}

/** Refuses an accumulator whose objects would lose their classes. Groups are alike, so the first of each is checked. */
export function checkAccumulator(value: unknown, depth = 0): void {
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value) || depth > 3) return;
  const type: { name: string } = Object.getPrototypeOf(value)?.constructor ?? Object;
  if (![Object, Array, Map, Set, Date, RegExp, ArrayBuffer, Decimal].some((known) => known === type)) {
    throw new TypeError(`an accumulator is copied between nodes, so it cannot hold an instance of the class ${type.name}`);
  }
  const isList = value instanceof Map || value instanceof Set || Array.isArray(value);
  for (const part of isList ? [value.values().next().value] : Object.values(value).slice(0, 8)) checkAccumulator(part, depth + 1);
}

export function serialize(value: unknown): Uint8Array {
  try {
    return host.convert(Format.clone, [value, Decimal.used], Format.bytes);
  } catch (error) {
    if (error instanceof TypeError) error.message = `an accumulator or a clone can hold only data: ${error.message}`;
    throw error;
  }
}

export function deserialize<T>(bytes: Uint8Array): T {
  const [value, decimals] = host.convert<[T, boolean]>(Format.bytes, bytes, Format.clone);
  Decimal.used ||= decimals;
  // A copy of a Decimal has lost its class.
  const reached = new Set<unknown>(decimals ? [value] : []);
  for (const each of reached) {
    if (typeof each !== "object" || each === null || ArrayBuffer.isView(each)) continue;
    if ("$notJSON" in each && each.$notJSON === undefined) Object.setPrototypeOf(each, Decimal.prototype);
    for (const part of each instanceof Map || each instanceof Set ? each : Object.values(each)) reached.add(part);
  }
  return value;
}

/** Makes JSON.parse and JSON.stringify keep numbers as the SDK does, because they are a common way to copy a record. */
export function installJSON(): void {
  const read = (text: string): unknown => host.convert(Format.text, text, Format.json);
  JSON.parse = (source, reviver) => {
    const text = `${source}`;
    if (typeof reviver !== "function" && text.isWellFormed()) return read(text);
    return parse(text, function (key: string, value: unknown, context?: { source?: string }) {
      if (typeof value === "number" && context?.source) value = read(context.source);
      return typeof reviver === "function" ? Reflect.apply(reviver, this, [key, value, context]) : value;
    });
  };
  JSON.stringify = (value: unknown, replacer?: unknown, space?: string | number): string => {
    if (replacer || space) return stringifyExactly(value, replacer, space);
    return host.convert<string>(Format.standard, value, Format.text) || (undefined as never);
  };
}
