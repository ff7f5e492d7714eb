import { isUtf8 } from "node:buffer";
import { inspect } from "node:util";
import { parseJSON } from "./json.js";
import type { Received } from "./roundtrip.js";
import { textOf } from "./text.js";
import { type Element, unpack } from "./tuple.js";
import { dataOf, type Fields, type Timestamp } from "./wire.js";

/** Stored bytes, which can be read as text or as JSON. */
export class Content {
  readonly #data: string | Buffer;

  /** @internal */
  constructor(data: string | Buffer = "") {
    this.#data = data;
  }

  /** The content as text. It throws a TypeError unless the bytes are UTF-8. */
  get value(): string {
    return textOf(this.#data, "the value is not UTF-8; read its bytes instead");
  }

  get bytes(): Uint8Array {
    return typeof this.#data === "string" ? Buffer.from(this.#data) : this.#data;
  }

  /** Parses the content with parseJSON, which rounds no number. The type T is not checked. */
  json<T = unknown>(): Received<T> {
    return parseJSON(this.value);
  }

  toJSON(): object {
    return { value: isUtf8(this.bytes) ? this.value : this.bytes, ...(this as object) };
  }

  /** @internal */
  [inspect.custom](): object {
    return this.toJSON();
  }
}

/** A key with its value. */
export class Entry extends Content {
  /** The time of the write, as `ifTimestamp` takes it. It is empty for an uncommitted write of a transaction. */
  readonly timestamp: Timestamp;
  readonly expires: Date | undefined;
  readonly #key: string | Buffer;

  /** @internal */
  constructor(record: Fields) {
    super(dataOf(record, "value"));
    this.#key = dataOf(record, "key") ?? "";
    this.timestamp = (record.timestamp ?? "") as Timestamp;
    this.expires = typeof record.expires === "string" ? new Date(record.expires) : undefined;
  }

  override get value(): string {
    try {
      return super.value;
    } catch {
      throw new TypeError(`the value of the key ${inspect(this.#key.toString())} is not UTF-8; read its bytes instead`);
    }
  }

  /** The key as text. It throws a TypeError unless the key is UTF-8. */
  get key(): string {
    return textOf(this.#key, "the key is not UTF-8; read keyBytes or tuple instead");
  }

  get keyBytes(): Uint8Array {
    return Buffer.from(this.#key);
  }

  /** The elements of the key. It throws a TypeError unless the key is a tuple. */
  get tuple(): Element[] {
    return unpack(this.keyBytes);
  }

  override toJSON(): object {
    return { key: isUtf8(this.keyBytes) ? this.key : this.keyBytes, ...super.toJSON() };
  }
}

/** @internal */
export function entryOf(record: unknown): Entry | undefined {
  return record ? new Entry(record as Fields) : undefined;
}
