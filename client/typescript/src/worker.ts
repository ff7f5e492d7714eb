import { setImmediate } from "node:timers/promises";
import { inspect } from "node:util";
import { errorOf, hasCode, UnavailableError } from "./errors.js";
import type { DeliveryOptions, Job, Queue } from "./queue.js";
import type { Transport } from "./transport.js";
import { after, onAbort, sleep } from "./waiting.js";
import { atLeast } from "./wire.js";

/** Does a job. The signal is aborted if the worker finds that it no longer owns the job. */
export type Handler = (job: Job, signal: AbortSignal) => unknown;

export interface WorkerOptions extends DeliveryOptions {
  /** How many jobs are handled at a time, from 1 to 512. The default is 1. */
  concurrency?: number | undefined;
  /** Claims up to so many jobs (at most 256) together, and handles them at once. `concurrency` then counts batches. */
  batch?: number | undefined;
  /** Stops the worker, as `close` does. */
  signal?: AbortSignal | undefined;
  /** Gets the errors of handlers, and others that the worker survives. The default writes them to standard error. */
  onError?: (error: unknown, job?: Job) => void;
}

/** A job whose handler is running. */
interface Hold {
  job: Job;
  /** When its visibility timeout ends, by performance.now. */
  until: number;
  lost: AbortController;
}

/** The wait of a claim on an empty queue. It is below the usual timeouts of proxies. */
const pollTime = 20_000;
/** How long a stopping worker waits for a claim that probably has a job, which would otherwise stay hidden. */
const claimGrace = 2_000;
/** How long after its last successful claim a worker accepts that its queue is missing, as it is during a restore. */
const restoreTime = pollTime + 30_000;

/** Handles the jobs of a queue, through outages, until it is closed. It keeps the process alive. */
export class Worker implements AsyncDisposable {
  /** Resolves when the worker has stopped. It rejects if the worker cannot go on, for example without permission. */
  readonly done: Promise<void>;
  readonly #stopping = new AbortController();
  readonly #graceOver = new AbortController();
  readonly #delivery: DeliveryOptions & { visibilityTimeout: number; batch?: number | undefined };
  readonly #report: (error: unknown, job?: Job) => void;
  #failure: { error: unknown } | undefined;
  #acks: { receipts: string[]; sent: Promise<{ ended: string[] }> } | undefined;

  /** @internal */
  constructor(transport: Transport, queue: Queue, handler: Handler, options: WorkerOptions) {
    const { concurrency = 1, visibilityTimeout = 30_000, signal, onError, ...rest } = options;
    if (typeof handler !== "function") throw new TypeError("the handler must be a function");
    if (atLeast(1, "concurrency", concurrency) > 512) throw new RangeError("concurrency must be at most 512");
    this.#delivery = { ...rest, visibilityTimeout: atLeast(1, "visibilityTimeout", visibilityTimeout) };
    this.#report = (error, job) => {
      try {
        if (onError) onError(error, job);
        else console.error("locus: queue %s%s:", queue.name, job ? `, job ${job.id}` : "", error);
      } catch (thrown) {
        this.#stop({ error: thrown });
      }
    };
    const unlisten = onAbort([signal], () => this.#stop());
    if (signal?.aborted) this.#stop();
    transport.workers.add(this);
    const loop = () => this.#loop(queue, handler).catch((error: unknown) => this.#stop({ error }));
    this.done = Promise.all(Array.from({ length: concurrency }, loop)).then(() => {
      unlisten();
      transport.workers.delete(this);
      if (this.#failure) throw this.#failure.error;
    });
  }

  /** Stops claiming jobs, and waits for the running handlers. A handler must therefore not await it. */
  close(): Promise<void> {
    this.#stop();
    return this.done;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #stop(failure?: { error: unknown }): void {
    this.#failure ??= failure;
    this.#stopping.abort();
    after(claimGrace, () => this.#graceOver.abort()).unref();
  }

  async #loop(queue: Queue, handler: Handler): Promise<void> {
    const stopping = this.#stopping.signal;
    for (let empty = false, lastClaim = -Infinity; !stopping.aborted; ) {
      const sent = performance.now();
      let jobs: Job[];
      try {
        const timing = empty ? { wait: pollTime, signal: stopping } : { signal: this.#graceOver.signal };
        jobs = await queue.claimBatch({ ...this.#delivery, ...timing });
      } catch (error) {
        if (stopping.aborted) return;
        if (hasCode(error, "not_owner")) continue; // The job of a retried claim has already timed out.
        const restoring = hasCode(error, "keyspace_not_found", "queue_not_found") && sent - lastClaim < restoreTime;
        if (!(error instanceof UnavailableError || hasCode(error, "disk_full", "conflict") || restoring)) throw error;
        this.#report(error);
        await sleep(1000, stopping);
        continue;
      }
      await Promise.all(jobs.map((job) => this.#process(job, sent, handler)));
      empty = jobs.length === 0;
      lastClaim = performance.now();
    }
  }

  async #process(job: Job, claimed: number, handler: Handler): Promise<void> {
    const finished = new AbortController();
    const hold = { job, until: performance.now() + this.#delivery.visibilityTimeout, lost: new AbortController() };
    const extending = this.#extend(hold, claimed, finished.signal);
    let settle = () => (this.#delivery.batch ? this.#ackTogether(job) : job.ack());
    try {
      await handler(job, hold.lost.signal);
    } catch (error) {
      this.#report(error, job);
      const reason = (error instanceof Error ? error.message : inspect(error)).slice(0, 256).toWellFormed();
      settle = () => job.release({ delay: 1000 * 2 ** Math.min(job.deliveries - 1, 12), reason });
      // A full disk is not the job's fault, and could otherwise turn all jobs into dead letters.
      if (hasCode(error, "disk_full")) {
        await sleep(1000, this.#stopping.signal);
        settle = () => job.queue.post("release", { receipt: job.receipt, uncounted: true });
      }
    }
    if (!job.settled) await settle().catch((error: unknown) => this.#refused(hold, error));
    finished.abort(null); // The default reason would capture a stack trace for each job.
    await extending;
  }

  /** Acknowledges a job in one request with the others that finish in this turn of the event loop. */
  async #ackTogether(job: Job): Promise<void> {
    if (!this.#acks || this.#acks.receipts.length === 256) {
      const receipts: string[] = [];
      const closed = setImmediate().then(() => (this.#acks = undefined));
      this.#acks = { receipts, sent: closed.then(() => job.queue.post("ack", { receipts })) };
    }
    this.#acks.receipts.push(job.receipt);
    const { ended } = await this.#acks.sent;
    if (ended.includes(job.receipt)) throw errorOf({ code: "not_owner", message: "the delivery has ended" });
    job.settle();
  }

  /** Counts from when the claim was sent, because a retried claim returns a job whose timeout began earlier. */
  async #extend(hold: Hold, claimed: number, finished: AbortSignal): Promise<void> {
    const { job, lost } = hold;
    const { visibilityTimeout } = this.#delivery;
    for (let sent = claimed; !lost.signal.aborted; ) {
      await sleep(sent + visibilityTimeout / 3 - performance.now(), finished);
      if (finished.aborted || job.settled) return;
      sent = performance.now();
      try {
        await job.extend(visibilityTimeout, { signal: finished });
        hold.until = sent + visibilityTimeout;
      } catch (error) {
        if (finished.aborted || job.settled) return;
        if (hasCode(error, "not_owner", "closed")) lost.abort(error);
        else this.#report(error, job);
        // A job that is gone before its timeout was acknowledged, perhaps by a procedure, so it cannot time out.
        if (lost.signal.aborted && performance.now() < hold.until) hold.until = Infinity;
      }
    }
  }

  /** Reports why a job could not be acknowledged or released, unless a procedure must have acknowledged it. */
  #refused({ job, until }: Hold, cause: unknown): void {
    if (!hasCode(cause, "not_owner")) return this.#report(cause, job);
    if (performance.now() < until) return;
    const message =
      "the job timed out while its handler ran, so it may run again or become a dead letter; " +
      "if the handler blocks the event loop, raise visibilityTimeout or use a worker thread";
    this.#report(errorOf({ code: "not_owner", message }, { cause }), job);
  }
}
