/**
 * What became of a failed call. A read is always "not_applied". An "unknown" write may have taken effect, or may still
 * do so; to find out, repeat it with the error's `idempotencyKey`.
 */
export type Outcome = "not_applied" | "applied" | "unknown";

/** The fields of an error in the HTTP API. */
export interface ErrorBody {
  code: string;
  message: string;
  status?: number;
  operation?: string;
  index?: string;
  function_code?: number | bigint;
  data?: unknown;
  log?: string;
  expired_ms?: number;
}

/** A failure of a request. An argument that cannot be sent at all is a TypeError or a RangeError instead. */
export class LocusError extends Error {
  override name = this.constructor.name;
  /** A code of the HTTP API, or one of the client: "aborted", "closed", "tls" or "bad_response". */
  readonly code: string;
  /** The HTTP status, if there was a response. */
  readonly status: number | undefined;
  /** Whether this call took effect. It does not cover earlier calls with the same `idempotencyKey`. */
  outcome: Outcome = "not_applied";
  /** The key with which the write was sent. An automatic one may expire a minute after the call's timeout. */
  idempotencyKey: string | undefined;
  /** The position of the refused operation in its request, such as that of a record in `insertMany`. */
  readonly position: number | undefined;

  constructor(body: ErrorBody, options?: { cause?: unknown }) {
    super(body.message, options);
    this.code = body.code;
    this.status = body.status;
    this.position = body.operation ? Number(/\d+/.exec(body.operation)) : undefined;
  }
}

/** No node could serve the request before its timeout. It may succeed later. */
export class UnavailableError extends LocusError {}

/** The call's signal was aborted, or the client was closed. */
export class AbortError extends LocusError {}

/** The `ifAbsent` or `ifTimestamp` of a write did not hold. */
export class ConditionError extends LocusError {}

/** A table already has a record with the primary key, or with the values of a unique index. */
export class DuplicateError extends LocusError {
  /** The unique index, or undefined for the primary key. */
  readonly index: string | undefined;

  constructor(body: ErrorBody) {
    super(body);
    this.index = body.index;
  }
}

/** A function has failed, or has reached a limit. */
export class FunctionError extends LocusError {
  /** The code that the function gave its error, or 0. */
  readonly functionCode: number | bigint;
  /** The value that the function attached to its error, or the `issues` that its validator has found. */
  readonly data: unknown;
  /** What the function has logged. */
  readonly log: string;

  constructor(body: ErrorBody) {
    super(body);
    this.functionCode = body.function_code ?? 0;
    this.data = body.data;
    this.log = body.log ?? "";
  }
}

const temporaryStatuses = new Set([408, 429, 500, 502, 503, 504, 520]);
const classes = new Map<string, typeof LocusError>([
  ["unavailable", UnavailableError],
  ["timeout", UnavailableError],
  ["aborted", AbortError],
  ["closed", AbortError],
  ["condition_failed", ConditionError],
  ["duplicate", DuplicateError],
  ["function_failed", FunctionError],
  ["function_stopped", FunctionError],
]);

/** Returns an error of the class that belongs to a code and status. */
export function errorOf(body: ErrorBody, options?: { cause?: unknown }): LocusError {
  const Class = temporaryStatuses.has(body.status ?? 0) ? UnavailableError : (classes.get(body.code) ?? LocusError);
  // The path of an operation in a request means nothing to a caller, who has not built that request.
  return new Class({ ...body, message: body.message.replace(/^(then|reads)\[\d+\](: |\.)/, "") }, options);
}

export function hasCode(error: unknown, ...codes: string[]): boolean {
  return error instanceof LocusError && codes.includes(error.code);
}

/** Returns a rejection handler that turns the errors with a code into undefined. */
export function ignore(code: string): (error: unknown) => undefined {
  return (error) => {
    if (!hasCode(error, code)) throw error;
  };
}

/** Prints a node's warning, and passes it to the listeners of `process.on("warning")`. */
export function warn(text: string): void {
  process.emitWarning(text, "LocusWarning");
}
