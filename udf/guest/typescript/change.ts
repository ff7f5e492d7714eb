import { Format, fromBase64, host } from "./host.js";
import type { Received } from "./json.js";
import type { Reviver } from "./revive.js";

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
export interface Change<T = unknown, Value = Received<T>> extends Values<Value> {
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

function decode<T>(base64: string | null | undefined, format: Format, revive?: Reviver): T | undefined {
  if (typeof base64 !== "string") return undefined;
  const value = host.convert<T>(Format.bytes, fromBase64(base64), format);
  return revive ? revive(value) : value;
}

/** The values are decoded on first use, because they need not be JSON. */
function valuesOf<T>(change: EncodedChange, format: Format, revive?: Reviver): Values<T> {
  let value: T | undefined, previous: T | undefined;
  return {
    get value() {
      return (value ??= decode(change.value, format, revive));
    },
    get previous() {
      return (previous ??= decode(change.previous, format, revive));
    },
  };
}

export function changeOf<T>(change: EncodedChange | null, revive?: Reviver): Change<T> {
  if (typeof change?.key !== "string" || typeof (change.value ?? "") !== "string" || typeof (change.previous ?? "") !== "string") {
    throw new TypeError(`the argument of a trigger is a change in base64, such as {"key":"YQ==","value":"Mg=="}`);
  }
  const decoded = Object.assign(valuesOf<T>(change, Format.json, revive), {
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
