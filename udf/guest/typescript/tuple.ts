// The order-preserving encoding of docs/internals/format.md, "Tuples".

import { Format, host, toHex } from "./host.js";

/** A whole `number` is packed as an integer, and any other as a float. */
export type Tuple = readonly (string | number | bigint | boolean | null | Date | Uint8Array | { uuid: string })[];

/** Keys that come from Locus are strings. Such a string stands for the same bytes even if they are not UTF-8. */
export type Key = string | Uint8Array | Tuple;

const Tag = { null: 1, false: 2, true: 3, zero: 0x18, float: 0x28, time: 0x30, uuid: 0x38, bytes: 0x40, string: 0x41 };
const signBit = 1n << 63n;
const float = new DataView(new ArrayBuffer(8));

export function bytesOf(key: Key): Uint8Array {
  if (typeof key === "string") return host.convert(Format.text, key, Format.bytes);
  if (key instanceof Uint8Array) return key;
  if (Array.isArray(key)) return pack(key as Tuple);
  throw new TypeError(`a key or a name must be a string, a Uint8Array or an array, not ${typeof key}`);
}

/** Encodes a tuple. Methods that take a key also take the tuple itself. */
export function pack(tuple: Tuple): Uint8Array {
  const out: number[] = [];
  for (const element of tuple) packElement(out, element);
  return new Uint8Array(out);
}

function packElement(out: number[], value: Tuple[number]): void {
  const fixed = (tag: number, n: bigint, size: number): void => {
    out.push(tag);
    while (size-- > 0) out.push(Number((n >> BigInt(8 * size)) & 255n));
  };
  if (typeof value === "string" || value instanceof Uint8Array) {
    const bytes = bytesOf(value);
    out.push(typeof value === "string" ? Tag.string : Tag.bytes);
    out.push(...(bytes.includes(0) ? [...bytes].flatMap((byte) => byte || [0, 255]) : bytes), 0, 1);
  } else if (value === null || typeof value === "boolean") {
    out.push(Tag[`${value}`]);
  } else if (typeof value === "bigint" || (typeof value === "number" && Number.isSafeInteger(value))) {
    const n = BigInt(value);
    if (n < -signBit || n >= 2n * signBit) throw new RangeError(`the integer ${n} of a tuple has more than 64 bits`);
    const size = n ? Math.ceil((n < 0 ? -n : n).toString(16).length / 2) : 0;
    fixed(Tag.zero + (n < 0 ? -size : size), n < 0 ? n - 1n : n, size);
  } else if (typeof value === "number") {
    float.setFloat64(0, value);
    const bits = float.getBigUint64(0);
    fixed(Tag.float, Number.isNaN(value) ? 0n : value < 0 ? ~bits : bits | signBit, 8);
  } else if (value instanceof Date) {
    const seconds = Math.floor(value.getTime() / 1000);
    fixed(Tag.time, ((BigInt(seconds) + signBit) << 32n) + BigInt(value.getUTCMilliseconds() * 1e6), 12);
  } else if (/^[\da-f]{8}(-[\da-f]{4}){4}[\da-f]{8}$/i.test(value?.uuid)) {
    fixed(Tag.uuid, BigInt(`0x${value.uuid.replaceAll("-", "")}`), 16);
  } else {
    throw new TypeError(`a tuple cannot contain ${JSON.stringify(value)}`);
  }
}

export const formatUUID = (bytes: Uint8Array): string => toHex(bytes).replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");

/** Decodes a key that is a tuple. A time loses what is finer than a millisecond. */
export function unpack(key: string | Uint8Array): Tuple {
  const bytes = bytesOf(key);
  let at = 0;
  const malformed = (): never => {
    throw new TypeError(`the key ${toHex(bytes)} (in hexadecimal) is not a tuple`);
  };
  const take = (size: number): Uint8Array => (at + size > bytes.length ? malformed() : bytes.subarray(at, (at += size)));
  const fixed = (size: number): bigint => BigInt(`0x0${toHex(take(size))}`);
  const escaped = (): Uint8Array => {
    let end = bytes.indexOf(0, at);
    while (end >= 0 && bytes[end + 1] === 255) end = bytes.indexOf(0, end + 2);
    const body = end >= 0 && bytes[end + 1] === 1 ? take(end + 2 - at).slice(0, -2) : malformed();
    return body.includes(0) ? body.filter((_, i) => body[i - 1] !== 0) : body;
  };
  const element = (tag: number): Tuple[number] => {
    if (tag === Tag.string) return host.convert(Format.bytes, escaped(), Format.text);
    if (tag === Tag.bytes) return escaped();
    if (tag === Tag.null) return null;
    if (tag === Tag.false || tag === Tag.true) return tag === Tag.true;
    if (tag === Tag.uuid) return { uuid: formatUUID(take(16)) };
    if (tag === Tag.time) return new Date(Number((fixed(8) - signBit) * 1000n + fixed(4) / 1_000_000n));
    if (tag === Tag.float) {
      const bits = fixed(8);
      float.setBigUint64(0, bits & signBit ? bits - signBit : ~bits);
      return float.getFloat64(0);
    }
    const size = Math.abs(tag - Tag.zero);
    const n = size > 8 ? malformed() : fixed(size) - (tag < Tag.zero ? (1n << BigInt(8 * size)) - 1n : 0n);
    return Number.isSafeInteger(Number(n)) ? Number(n) : n;
  };
  const tuple: Tuple[number][] = [];
  for (let tag; (tag = bytes[at++]) !== undefined; ) tuple.push(element(tag));
  return tuple;
}
