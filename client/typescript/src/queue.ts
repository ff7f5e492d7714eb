import type { Request } from "./attempt.js";
import { Content } from "./entry.js";
import { ignore } from "./errors.js";
import { stringifyJSON } from "./json.js";
import { maxWait } from "./retry.js";
import { jsonLines, type Transport } from "./transport.js";
import { atLeast, dataOf, fields, parameters, segment } from "./wire.js";
import type { Fields, RequestOptions, Value, WriteOptions } from "./wire.js";
import { type Handler, Worker, type WorkerOptions } from "./worker.js";

/** Text and bytes are stored as they are, and other objects as JSON. */
export type Payload = Value | object;

export interface DeliveryOptions {
  /** For how many milliseconds a claim hides its job from other workers. The default is 30,000. */
  visibilityTimeout?: number | undefined;
  /** After so many deliveries, a job becomes a dead letter. The default is 10. */
  maxDeliveries?: number | undefined;
}

export interface QueueCounts {
  ready: number;
  delayed: number;
  inFlight: number;
  dead: number;
}

export type DeadLetter = Content & { id: string; deliveries: number; reason: string; died: Date };

/** A work queue, which delivers each job at least once. */
export class Queue {
  readonly #transport: Transport;
  readonly #path: string;
  readonly keyspace: string;
  readonly name: string;

  /** @internal */
  constructor(transport: Transport, keyspace: string, name: string) {
    this.#transport = transport;
    this.#path = `/v1/queues/${segment(keyspace)}/${segment(name)}`;
    this.keyspace = keyspace;
    this.name = name;
  }

  /** Creates the queue, and its keyspace if necessary. It is safe to repeat. */
  async create(options?: WriteOptions): Promise<void> {
    await this.#transport.send({ method: "PUT", path: this.#path, write: true }, options);
  }

  /** Deletes jobs until the queue is empty, including dead letters and jobs in flight. */
  async purge(options?: WriteOptions): Promise<void> {
    await this.#transport.send({ method: "POST", path: `${this.#path}/purge`, write: true, slow: true }, options);
  }

  /** Deletes the queue with its jobs. */
  async drop(options?: WriteOptions): Promise<void> {
    await this.#transport.send({ method: "DELETE", path: this.#path, write: true, slow: true }, options);
  }

  /** Adds a job of up to 256 KiB, which becomes ready after `delay` milliseconds, and returns its ID. */
  async enqueue(payload: Payload, options?: WriteOptions & { delay?: number }): Promise<string> {
    return (await this.post<{ id: string }>("enqueue", { ...options, payload: payloadOf(payload) })).id;
  }

  /**
   * Starts a worker, which keeps each job hidden while `handler` runs. If the handler returns, the job is acknowledged.
   * If it throws, the job is delivered again after a second, doubling with each delivery up to about an hour.
   */
  work(handler: Handler, options: WorkerOptions = {}): Worker {
    return new Worker(this.#transport, this, handler, options);
  }

  /** Returns the next job, or undefined after `wait` milliseconds. The caller must extend and acknowledge it. */
  async claim(options: DeliveryOptions & WriteOptions & { wait?: number } = {}): Promise<Job | undefined> {
    return (await this.claimBatch(options))[0];
  }

  /** @internal */
  async claimBatch(options: DeliveryOptions & WriteOptions & { wait?: number }): Promise<Job[]> {
    const total = Math.min(atLeast(0, "wait", options.wait ?? 0), Number.MAX_SAFE_INTEGER);
    const parts = Math.ceil(total / maxWait) || 1;
    const wait = options.wait && total / parts; // The requests under one idempotency key must be equal.
    for (let i = 0; i < parts; i++) {
      const claim = this.post<Fields | undefined>("claim", { ...options, wait }, { wait });
      // A suspended process can outlast an automatic key. A job that it has claimed under that is delivered again.
      const job = await (options.idempotencyKey ? claim : claim.catch(ignore("request_id_expired")));
      if (job) return ((job.jobs ?? [job]) as Fields[]).map((each) => new Job(this, each));
    }
    return [];
  }

  /** Counts the jobs in each state. It reads a record for each job that is not ready. */
  async counts(options?: RequestOptions): Promise<QueueCounts> {
    type Response = Record<"ready" | "delayed" | "in_flight" | "dead", number>;
    const counts = await this.#transport.json<Response>({ method: "GET", path: this.#path }, undefined, options);
    return { ready: counts.ready, delayed: counts.delayed, inFlight: counts.in_flight, dead: counts.dead };
  }

  /** Yields the jobs that have used up their deliveries. */
  async *deadLetters(options: RequestOptions & { limit?: number } = {}): AsyncGenerator<DeadLetter, void, undefined> {
    type Line = { id: string; deliveries: number; reason?: string; died: string };
    const lines = jsonLines<Line>({ method: "GET", path: `${this.#path}/dead${parameters(options)}` });
    for await (const line of this.#transport.stream(lines, options)) {
      const { id, deliveries, reason = "", died } = line;
      yield Object.assign(new Content(dataOf(line, "payload")), { id, deliveries, reason, died: new Date(died) });
    }
  }

  /** Makes a dead letter ready again. */
  retry(id: string, options?: WriteOptions): Promise<void> {
    return this.post("retry", { ...options, id });
  }

  /** Deletes a dead letter. */
  discard(id: string, options?: WriteOptions): Promise<void> {
    return this.post("discard", { ...options, id });
  }

  /** @internal */
  async post<T>(verb: string, options: WriteOptions & Fields, timing?: Pick<Request, "wait" | "renews">): Promise<T> {
    return this.#transport.json({ path: `${this.#path}/${verb}`, write: true, ...timing }, fields(options), options);
  }
}

/** One delivery of a job, whose content is the payload. Once it has ended, its methods fail with "not_owner". */
export class Job extends Content {
  /** The ID is the same in all deliveries, so it can serve as an idempotency key. */
  readonly id: string;
  /** The number of this delivery, from 1. */
  readonly deliveries: number;
  /** A procedure can acknowledge the job with its receipt. */
  readonly receipt: string;
  readonly queue: Queue;
  #settled = false;

  /** @internal */
  constructor(queue: Queue, job: Fields) {
    super(dataOf(job, "payload"));
    this.id = job.id as string;
    this.deliveries = job.deliveries as number;
    this.receipt = job.receipt as string;
    this.queue = queue;
  }

  /** Whether this client has acknowledged or released the job. */
  get settled(): boolean {
    return this.#settled;
  }

  /** Deletes the job. */
  async ack(options?: WriteOptions): Promise<void> {
    await this.queue.post("ack", { ...options, receipt: this.receipt });
    this.settle();
  }

  /** Gives the job back, to be delivered again after `delay` milliseconds. A dead letter keeps the `reason`. */
  async release(options?: WriteOptions & { delay?: number; reason?: string }): Promise<void> {
    await this.queue.post("release", { ...options, receipt: this.receipt });
    this.settle();
  }

  /** Hides the job from other workers for so many milliseconds from now. */
  async extend(visibilityTimeout: number, options?: RequestOptions): Promise<void> {
    const renews = atLeast(1, "visibilityTimeout", visibilityTimeout);
    await this.queue.post("extend", { ...options, receipt: this.receipt, visibilityTimeout }, { renews });
  }

  /** @internal */
  settle(): void {
    this.#settled = true;
  }
}

/** @internal */
export function payloadOf(payload: Payload): Value {
  return typeof payload === "string" || payload instanceof Uint8Array ? payload : stringifyJSON(payload);
}
