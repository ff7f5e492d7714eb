import { type ErrorBody, errorOf, ignore, LocusError } from "./errors.js";
import { stringifyJSON } from "./json.js";
import type { Retry } from "./retry.js";
import type { Transport } from "./transport.js";
import type { Turn } from "./turn.js";
import type { Fields } from "./wire.js";

interface Step {
  /** The digest of the result, once the callback has seen it. */
  expect?: string;
  write: boolean;
  /** The JSON of the operation without `expect`, which is the same in all transactions. */
  text: string;
}

interface DryRun {
  results: unknown[];
  digests: string[];
  refusals?: (ErrorBody | null)[];
}

/**
 * The operations of one run of a transaction's callback. The nodes keep no state for it, so any node can serve any
 * step. A result is computed by a dry run of the earlier writes and the operation itself. The commit sends the whole
 * log, and fails with "stale_read" if any result that the callback has seen would now be different.
 */
export class Log {
  /** These are called after a commit. */
  readonly onCommit: (() => void)[] = [];
  readonly #steps: Step[] = [];
  /** The dry runs are chained, because each needs the digests of those before it. A failure fails all later ones. */
  #chain: Promise<unknown> = Promise.resolve();
  #requests = 0;
  #ended = false;
  /** Whether a result arrived after the end of the callback, which may therefore have done only a part of its work. */
  #unawaited = false;

  constructor(
    private readonly transport: Transport,
    private readonly retry: Retry,
    private readonly turn: Turn,
  ) {}

  /** Adds a copy of an operation, so that the caller may change its arguments afterwards. */
  append(operation: Fields, write = true, place = this.#steps.length): Step {
    if (this.#ended) throw new TypeError("the transaction is used after the end of its callback; is an await missing?");
    const step = { write, text: stringifyJSON(operation) };
    this.#steps.splice(place, 0, step);
    return step;
  }

  /** Returns a function that evaluates reads before all writes that are yet to come. The commit checks them there too. */
  pin(): (reads: Fields[]) => Promise<unknown[]> {
    const seen = this.#steps.filter((step) => step.write).length;
    return (reads) => {
      const firstUnseen = this.#steps.filter((step) => step.write)[seen];
      return this.evaluate(reads, false, firstUnseen && this.#steps.indexOf(firstUnseen));
    };
  }

  /** Adds operations and returns their results. It throws their refusal, after which the transaction can go on. */
  async evaluate(operations: Fields[], write: boolean, place = this.#steps.length): Promise<unknown[]> {
    const earlier = this.#steps.slice(0, place).filter((step) => step.write);
    const steps = operations.map((operation, i) => this.append(operation, write, place + i));
    const run = this.#chain.then(async () => {
      await this.turn.take(steps.map((step) => step.text), this.retry.left, this.retry.signals);
      const { results, digests, refusals } = await this.#send([...earlier, ...steps], "dry run");
      steps.forEach((step, i) => (step.expect = digests[earlier.length + i]));
      const body = refusals?.slice(earlier.length).find((each) => each);
      const refusal = body ? errorOf(body) : undefined;
      this.#unawaited ||= this.#ended;
      return { results: results.slice(earlier.length), refusal };
    });
    this.#chain = run;
    const { results, refusal } = await run;
    if (refusal) throw refusal;
    return results;
  }

  /** Ends a run whose callback has returned. */
  async commit(): Promise<void> {
    await this.#end();
    if (this.#unawaited || !this.#steps.some((step) => step.write)) {
      await this.#checkResults();
      if (this.#unawaited) throw new TypeError("the callback has returned before an operation; is an await missing?");
      return;
    }
    await this.#send(this.#steps, "commit")
      .catch(ignore("result_not_kept")) // The callback has the results already.
      .catch((error: LocusError) => this.#fail(error));
    for (const each of this.onCommit) each();
  }

  /** Ends a run without writing. It fails unless all results that the callback has seen were true at one time. */
  async validate(): Promise<void> {
    await this.#end();
    await this.#checkResults();
  }

  async #checkResults(): Promise<void> {
    const seen = this.#steps.findLastIndex((step) => step.expect) + 1;
    if (this.#requests > 1 && seen > 0) await this.#send(this.#steps.slice(0, seen), "dry run");
  }

  async #end(): Promise<void> {
    this.#ended = true;
    await this.#chain.catch((error: LocusError) => this.#fail(error));
  }

  /** Throws an error, unless the callback may have derived a wrong key or name from inconsistent results. */
  async #fail(error: LocusError): Promise<never> {
    if (error.outcome === "not_applied" && [400, 404, 413].includes(error.status ?? 0)) await this.#checkResults();
    throw error;
  }

  async #send(steps: Step[], mode: "dry run" | "commit"): Promise<DryRun> {
    const timeout = this.retry.left;
    if (timeout < 1) throw errorOf({ code: "timeout", message: "the transaction did not finish within its timeout" });
    this.#requests++;
    const write = mode === "commit";
    const then = steps.map(({ text, expect }) => (expect ? `${text.slice(0, -1)},"expect":"${expect}"}` : text));
    const body = `{"then":[${then.join()}]${write ? "" : ',"dry_run":true'}}`;
    const request = { path: "/v1/txn", write, body, headers: { "content-type": "application/json" } };
    try {
      return await this.transport.json(request, undefined, { timeout, signal: this.retry.policy.signal });
    } catch (error) {
      if (error instanceof LocusError) this.turn.stale = steps[error.position ?? 0]?.text;
      throw error;
    }
  }
}
