/** Throw this to fail a call with a message and a positive code for the caller. Nothing is written. */
export class FunctionError extends Error {
  override name = "FunctionError";
  readonly code: number;
  /** The caller gets this as JSON, of up to 16 KiB. */
  readonly data: unknown;

  constructor(code: number, message: string, data?: unknown) {
    super(message);
    if (!Number.isSafeInteger(code) || code < 0) {
      throw new TypeError(`a FunctionError takes a positive integer and then a message, not ${String(code)}`);
    }
    this.code = code;
    this.data = data;
  }
}

/** An operation on a table, a queue or a lock was refused. It has written nothing, so the procedure can go on. */
export class Refusal extends Error {
  override name = "Refusal";
  /** A code of the HTTP API. */
  readonly code: "duplicate" | "invalid" | "record_not_found" | "not_owner" | "lock_not_held" | (string & {});
  /** The unique index that has a duplicate, unless that is the primary key. */
  readonly index: string | undefined;

  constructor(refusal: { code: string; message: string; index?: string }) {
    super(refusal.message);
    this.code = refusal.code;
    this.index = refusal.index;
  }
}

/** Refuses a misspelled option, which nothing else would notice in JavaScript. */
export function checkOptions(options: object, known: readonly string[]): void {
  if (typeof options !== "object") throw new TypeError(`the options must be an object with ${known.join(" or ")}`);
  for (const name in options) {
    if (!known.includes(name)) throw new TypeError(`the option "${name}" is none of ${known.join(", ")}`);
  }
}

/** Refuses null in the options of a selection, where it would select other records than were meant. */
export function refuseNull(options: object): void {
  for (const name in options) {
    if (options[name as never] === null && !["cursor", "offset", "reverse"].includes(name)) {
      throw new TypeError(`${name} cannot be null; to leave it out, pass undefined`);
    }
  }
}

/** Returns a duration in whole milliseconds. */
export function duration(name: string, milliseconds: number): number {
  if (typeof milliseconds === "number" && milliseconds > 0 && milliseconds < 2 ** 43) return Math.ceil(milliseconds);
  throw new TypeError(`${name} must be a positive number of milliseconds, not ${String(milliseconds)}`);
}
