// Defines the globals of ../globals.d.ts.

import { Format, host } from "../host.js";
import { formatUUID } from "../tuple.js";
import { localeCompare } from "./collation.js";
import { installDate } from "./dates.js";
import { show } from "./report.js";
import { deserialize, serialize } from "./values.js";

let building = true;
const { now } = Date;

const bytesOf = (data: ArrayBuffer | ArrayBufferView): Uint8Array =>
  ArrayBuffer.isView(data) ? new Uint8Array(data.buffer, data.byteOffset, data.byteLength) : new Uint8Array(data);

class TextEncoder {
  encode(text = ""): Uint8Array {
    return host.convert(Format.text, `${text}`.toWellFormed(), Format.bytes);
  }
}

class TextDecoder {
  private readonly options: { fatal?: boolean; ignoreBOM?: boolean };

  constructor(encoding = "utf-8", options = {}) {
    if (!/^utf-?8$/i.test(encoding)) throw new RangeError(`TextDecoder supports only UTF-8, not ${encoding}`);
    this.options = options;
  }

  decode(data: ArrayBuffer | ArrayBufferView = new ArrayBuffer(0), options?: { stream?: boolean }): string {
    if (options?.stream) throw new RangeError("TextDecoder does not support streams");
    const text = host.convert<string>(Format.bytes, bytesOf(data), Format.text);
    if (this.options.fatal && !text.isWellFormed()) throw new TypeError("the bytes are not valid UTF-8");
    return text.toWellFormed().slice(text.startsWith("\ufeff") && !this.options.ignoreBOM ? 1 : 0);
  }
}

function getRandomValues<T extends ArrayBufferView>(array: T): T {
  if (building) throw new TypeError("the top level runs once, in the build, so random values must be made in a function");
  host.random(bytesOf(array));
  return array;
}

function randomUUID(): string {
  const bytes = getRandomValues(new Uint8Array(16));
  bytes[6] = (bytes[6]! & 0x0f) | 0x40;
  bytes[8] = (bytes[8]! & 0x3f) | 0x80;
  return formatUUID(bytes);
}

/** The state of the engine's generator is in the saved heap, so it would give every call the same numbers. */
function installRandom(): void {
  const repeatable = Math.random;
  const words = new Uint32Array(2);
  const bytes = bytesOf(words);
  Math.random = () => {
    if (building) return repeatable();
    host.random(bytes);
    return (words[0]! * 2 ** 21 + (words[1]! >>> 11)) / 2 ** 53;
  };
}

function checkedNow(): number {
  if (building) host.log("warning: the top level reads the clock, but it runs once, in the build, where the time is 0");
  return now();
}

/** The engine would ignore a locale or a time zone. */
function refuseLocales(prototype: object, ...names: string[]): void {
  const methods = prototype as Record<string, (...values: unknown[]) => unknown>;
  for (const name of names) {
    const method = methods[name]!;
    methods[name] = function (...values) {
      if (values[0] ?? values[1]) throw new RangeError(`${name} takes no locale or options, because functions have no Intl`);
      return method.apply(this, values);
    };
  }
}

export function installGlobals(): void {
  const log = (...values: unknown[]): void => void host.log(values.map(show).join(" ").toWellFormed());
  Object.assign(globalThis, {
    self: globalThis,
    console: { log, info: log, debug: log, warn: log, error: log },
    crypto: { getRandomValues, randomUUID },
    structuredClone: (value: unknown): unknown => deserialize(serialize(value)),
    TextEncoder,
    TextDecoder,
  });
  Object.assign(Error, { stackTraceLimit: 24 }); // enough to reach the function from inside most libraries
  installRandom();
  installDate(checkedNow);
  Date.now = checkedNow;
  String.prototype.localeCompare = localeCompare;
  refuseLocales(Date.prototype, "toLocaleString", "toLocaleDateString", "toLocaleTimeString");
  refuseLocales(Number.prototype, "toLocaleString");
}

export function endBuild(): void {
  building = false;
  if (Date.now === checkedNow) Date.now = now;
}
