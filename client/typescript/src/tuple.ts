// The encoding is specified in docs/internals/format.md, "Tuples".

import { Decimal } from "./decimal.js";
import { textOf, wellFormed } from "./text.js";

/** A UUID in a tuple, which is a different element from its text. */
export class UUID {
  readonly text: string;

  constructor(text: string) {
    if (!/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i.test(text)) throw new TypeError(`"${text}" is not a UUID`);
    this.text = text.toLowerCase();
  }
}

/** A float in a tuple. Without it, a whole number is packed as an integer, and integers sort before all floats. */
export class Float {
  constructor(readonly value: number) {}
}

export type Element = null | boolean | number | bigint | Float | Date | UUID | Uint8Array | string;
/** A key of several elements, which sorts as they do. As a prefix, it matches whole elements. */
export type Tuple = readonly Element[];

const tags = { null: 1, false: 2, true: 3, zero: 0x18, float: 0x28, time: 0x30, uuid: 0x38, bytes: 0x40, text: 0x41 };
const signBit = 1n << 63n;

/** Returns the key of a tuple. */
export function pack(tuple: Tuple): Uint8Array {
  return Buffer.concat(Array.from(tuple, packElement));
}

function packElement(e: Element): Buffer {
  if (e === null || typeof e === "boolean") return Buffer.of(tags[`${e}`]);
  if (typeof e === "string") return escaped(tags.text, Buffer.from(wellFormed(e)));
  if (e instanceof Uint8Array) return escaped(tags.bytes, Buffer.from(e));
  if (e instanceof UUID) return fixed(tags.uuid, 16, BigInt(`0x${e.text.replaceAll("-", "")}`));
  if (e instanceof Decimal) return packElement(e.valueOf());
  if (e instanceof Float) return packFloat(e.value);
  if (typeof e === "bigint" || Number.isSafeInteger(e)) return packInteger(BigInt(e as number | bigint));
  if (Number.isInteger(e)) throw new RangeError(`${String(e)} may have been rounded; use a bigint or a Float`);
  if (typeof e === "number") return packFloat(e);
  if (!(e instanceof Date) || Number.isNaN(e.getTime())) throw new TypeError(`a tuple cannot contain ${String(e)}`);
  const seconds = Math.floor(e.getTime() / 1000);
  return fixed(tags.time, 12, ((BigInt(seconds) + signBit) << 32n) | BigInt(e.getUTCMilliseconds() * 1e6));
}

function packInteger(n: bigint): Buffer {
  if (n < -signBit || n >= 2n * signBit) throw new RangeError(`${n} is not an integer of 64 bits`);
  const size = n === 0n ? 0 : Math.ceil((n < 0n ? -n : n).toString(16).length / 2);
  return n < 0n ? fixed(tags.zero - size, size, ~-n) : fixed(tags.zero + size, size, n);
}

function packFloat(f: number): Buffer {
  const bits = new BigUint64Array(Float64Array.of(f).buffer)[0]!;
  return fixed(tags.float, 8, Number.isNaN(f) ? 0n : f < 0 ? ~bits : bits | signBit);
}

/** Returns a tag and the lowest bytes of a number. */
function fixed(tag: number, size: number, n: bigint): Buffer {
  return Buffer.of(tag, ...Array.from({ length: size }, (_, i) => Number((n >> BigInt(8 * (size - 1 - i))) & 0xffn)));
}

function escaped(tag: number, bytes: Buffer): Buffer {
  const payload = bytes.toString("latin1").replaceAll("\x00", "\x00\xff");
  return Buffer.from(`${String.fromCharCode(tag)}${payload}\x00\x01`, "latin1");
}

/** Returns the elements of a key. A whole float is returned as a Float, and a time is cut to milliseconds. */
export function unpack(key: Uint8Array): Element[] {
  const elements: Element[] = [];
  for (let rest = Buffer.from(key); rest.length > 0; ) {
    const element = unpackElement(rest[0]!, rest.subarray(1));
    // Packing the element again gives its length, and exposes a malformed encoding.
    const again = packElement(element);
    const found = rest.subarray(0, again.length);
    if (element instanceof Date ? found.length < again.length : !found.equals(again)) {
      throw new TypeError("the key is not a tuple");
    }
    elements.push(element);
    rest = rest.subarray(again.length);
  }
  return elements;
}

function unpackElement(tag: number, rest: Buffer): Element {
  const number = (start: number, end: number) => BigInt(`0x0${rest.toString("hex", start, end)}`);
  const size = Math.abs(tag - tags.zero);
  if (size <= 8) {
    const n = tag < tags.zero ? -BigInt.asUintN(8 * size, ~number(0, size)) : number(0, size);
    return Number.isSafeInteger(Number(n)) ? Number(n) : n;
  }
  switch (tag) {
    case tags.float: {
      const bits = number(0, 8);
      const f = new Float64Array(BigUint64Array.of(bits & signBit ? bits ^ signBit : ~bits).buffer)[0]!;
      return Number.isInteger(f) ? new Float(f) : f;
    }
    case tags.time:
      return new Date(Number((number(0, 8) - signBit) * 1000n + number(8, 12) / 1_000_000n));
    case tags.uuid:
      return new UUID(rest.toString("hex", 0, 16).replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-"));
    case tags.bytes:
    case tags.text: {
      const payload = rest.toString("latin1", 0, rest.indexOf("\x00\x01"));
      const bytes = Buffer.from(payload.replaceAll("\x00\xff", "\x00"), "latin1");
      return tag === tags.bytes ? bytes : textOf(bytes, "a string of the tuple is not UTF-8");
    }
    default:
      return tag === tags.null ? null : tag === tags.true;
  }
}
