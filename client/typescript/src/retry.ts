import type { Attempt } from "./attempt.js";
import { errorOf, LocusError, UnavailableError } from "./errors.js";
import { type AutomaticKeys, since } from "./idempotency.js";
import { type Signals, sleep } from "./waiting.js";

/** The errors that a node keeps under an idempotency key. Only they prove that no copy of a write takes effect. */
const keptCodes = new Set([
  "condition_failed", "function_failed", "stale_read", "duplicate", "record_not_found", "not_owner", "lock_not_held",
  "locked", "not_one_group",
]);

/** The longest wait that a request asks of a node. Proxies commonly end a silent request after 30 or 60 seconds. */
export const maxWait = 25_000;

interface Policy {
  /** When the wait for a job or a lock ends, by performance.now. */
  waitUntil: number;
  timeout: number;
  attemptTimeout: number;
  nodes: number;
  closed: AbortSignal;
  signal: AbortSignal | undefined;
  /** It is undefined for a read. */
  idempotencyKey: string | undefined;
  /** The maker of the key, unless the caller has chosen it. */
  keys: AutomaticKeys | undefined;
}

/** The state of one call across its attempts. It decides whether to try again, and what is known of the outcome. */
export class Retry {
  readonly signals: Signals;
  readonly #began = { monotonic: performance.now(), wall: Date.now() };
  #deadline = 0;
  #failures = 0;
  #timeouts = 0;
  #tlsFailures = 0;
  #uncertain = false;

  constructor(readonly policy: Policy) {
    this.signals = [policy.closed, policy.signal];
    this.restart();
  }

  /** The milliseconds until the deadline. */
  get left(): number {
    return this.#deadline - performance.now();
  }

  /** If all nodes seem silent, the request may just be slow, so each round gets more time, up to a factor of 16. */
  get attemptTimeout(): number {
    return this.policy.attemptTimeout * 2 ** Math.min(4, Math.floor(this.#timeouts / this.policy.nodes));
  }

  /**
   * After how long the next attempt is replaced, if this is positive. A waiter loses its place in a lock's queue when the
   * node ends its wait, so all attempts of a long wait but the last are replaced before that, under the same key.
   */
  get replaceAfter(): number {
    return Math.min(0.8 * maxWait, this.policy.waitUntil - maxWait - performance.now());
  }

  /** Sets a new deadline, after a stream has made progress. */
  restart(timeout = this.policy.timeout): void {
    this.#deadline = performance.now() + timeout;
    this.#failures = this.#timeouts = this.#tlsFailures = 0;
  }

  /** Returns the error of a call that has been aborted. */
  aborted(): LocusError | undefined {
    const { closed, signal } = this.policy;
    if (signal?.aborted) return errorOf({ code: "aborted", message: "the call was aborted" }, { cause: signal.reason });
    return closed.aborted ? errorOf({ code: "closed", message: "the client is closed" }) : undefined;
  }

  /** Throws if the call has been aborted, or if it has no time left after the given error. */
  check(last?: LocusError): void {
    const error = this.aborted() ?? (this.left > 0 ? undefined : last);
    if (error) throw this.conclude(error);
  }

  /** Waits until the next attempt is due, or throws the call's error. */
  async after(attempt: Attempt, error: unknown): Promise<void> {
    if (!(error instanceof LocusError)) throw error;
    this.#uncertain ||= attempt.uncertain;
    if (error.code === "replaced") return;
    const { keys, idempotencyKey } = this.policy;
    if (error.code === "request_id_expired" && keys && idempotencyKey?.startsWith("locus-until-") && !this.#uncertain) {
      keys.distrust();
      // A proxy may have sent this attempt twice, and the first copy may have taken effect before the key expired.
      if (attempt.expiredFor <= since(this.#began)) throw this.conclude(error);
      // The key had expired before the call began, so the nodes refuse every copy. The write can begin again.
      this.policy.idempotencyKey = keys.next(Infinity);
      return this.check(errorOf({ code: "timeout", message: "the write did not reach a node in time" }));
    }
    if (error.code === "timeout") this.#timeouts++;
    this.#tlsFailures = error.code === "tls" ? this.#tlsFailures + 1 : 0;
    const rounds = ++this.#failures / this.policy.nodes;
    const again =
      error instanceof UnavailableError ||
      (error.code === "tls" && this.#tlsFailures < this.policy.nodes) || // Another node may have a valid certificate.
      error.code === "conflict"; // It is not kept, so only another attempt can settle an earlier one.
    if (!again) throw this.conclude(error);
    // The next node is tried at once, unless all have failed or another node would make no difference.
    if (Number.isInteger(rounds) || error.status === 429 || error.code === "conflict") {
      const pause = attempt.retryAfter + (0.5 + Math.random() / 2) * Math.min(1000, 25 * 2 ** rounds);
      if (pause >= this.left) throw this.conclude(error);
      await sleep(pause, ...this.signals);
    }
    this.check(error);
  }

  /** Adds the outcome to the error with which the call ends. */
  conclude(error: LocusError): LocusError {
    error.idempotencyKey = this.policy.idempotencyKey;
    if (error.idempotencyKey === undefined) return error;
    if (error.code === "result_not_kept") {
      error.outcome = "applied";
    } else if (error.code === "request_id_expired" || (this.#uncertain && !keptCodes.has(error.code))) {
      error.outcome = "unknown";
      error.message += " (an attempt of this write may have taken effect)";
    }
    return error;
  }
}
