import { Format, fromBase64, host } from "./host.js";
import type { Received } from "./json.js";

/** The argument of a trigger's function, as the ABI has it. */
export interface EncodedChange {
  key: string;
  value?: string | null;
  previous?: string | null;
  deleted?: boolean;
  timestamp?: number | bigint;
  expires?: number | bigint;
  retried?: boolean;
  truncated?: boolean;
}

interface Values<T> {
  /** The new value, unless the key was deleted. */
  readonly value: T | undefined;
  /** The previous value, if there was one and the trigger was created with --previous. */
  readonly previous: T | undefined;
}

/** A change of one key. Its values are JSON; `text` and `bytes` have them in other forms. */
export interface Change<T = unknown> extends Values<Received<T>> {
  readonly key: string;
  readonly deleted: boolean;
  readonly timestamp: bigint;
  /** When the value expires. For a delete, it says that the record has expired. */
  readonly expires: Date | undefined;
  /** Whether this is the retry of a dead task, so that later changes may already have been handled. */
  readonly retried: boolean;
  /** Whether a retry lacks `previous`, because both values together exceeded 512 KiB. */
  readonly truncated: boolean;
  readonly text: Values<string>;
  readonly bytes: Values<Uint8Array>;
}

const decode = <T>(base64: string | null | undefined, format: Format): T | undefined =>
  typeof base64 === "string" ? host.convert<T>(Format.bytes, fromBase64(base64), format) : undefined;

/** The values are decoded on first use, because they need not be JSON. */
function valuesOf<T>(change: EncodedChange, format: Format): Values<T> {
  let value: T | undefined, previous: T | undefined;
  return {
    get value() {
      return (value ??= decode(change.value, format));
    },
    get previous() {
      return (previous ??= decode(change.previous, format));
    },
  };
}

export function changeOf<T>(change: EncodedChange | null): Change<T> {
  if (typeof change?.key !== "string" || typeof (change.value ?? "") !== "string" || typeof (change.previous ?? "") !== "string") {
    throw new TypeError(`the argument of a trigger is a change in base64, such as {"key":"YQ==","value":"Mg=="}`);
  }
  const decoded = Object.assign(valuesOf<T>(change, Format.json), {
    key: decode<string>(change.key, Format.text),
    deleted: change.deleted ?? false,
    timestamp: BigInt(change.timestamp ?? 0),
    expires: change.expires ? new Date(Number(BigInt(change.expires) >> 16n)) : undefined,
    retried: change.retried ?? false,
    truncated: change.truncated ?? false,
  });
  return Object.defineProperties(decoded, {
    text: { get: () => valuesOf(change, Format.text) },
    bytes: { get: () => valuesOf(change, Format.bytes) },
  }) as Change<T>;
}
