import type { Request } from "./attempt.js";
import { AbortError, errorOf, hasCode, ignore } from "./errors.js";
import { maxWait } from "./retry.js";
import { jsonBody, type Transport } from "./transport.js";
import { after, onAbort } from "./waiting.js";
import { atLeast, fields, type RequestOptions, segment, type Value, type WriteOptions } from "./wire.js";

/** The `signal` and the `timeout`, which is added to `wait`, apply only to the acquisition. */
export interface LockOptions extends RequestOptions {
  /** The default is "default". */
  keyspace?: string | undefined;
  /** For how many milliseconds a crashed holder keeps the lock, from 1,000. The default is 15,000. */
  ttl?: number | undefined;
  /** After so many milliseconds, the call fails with "locked". With 0 it tries once. The default is no limit. */
  wait?: number | undefined;
  /** What `locus locks list` shows for this holder. */
  value?: Value | undefined;
}

/** The result of an acquisition or a renewal. Its times are those of performance.now. */
interface Grant {
  token: string;
  renewAt: number;
  validUntil: number;
}

/** After this time a waiter joins the queue again, because nodes do not keep its idempotency key for ever. */
const rejoinTime = 600_000;
/** How long an aborted call may take to withdraw. */
const withdrawTime = 2_000;

/** A held lock, which renews itself until it is released. It does not keep the process alive. */
export class Lease implements AsyncDisposable {
  readonly keyspace: string;
  readonly name: string;
  /** The fencing token, which is greater than that of every earlier holder. */
  readonly token: bigint;
  readonly #ended = new AbortController();
  /** Is aborted when the lock is released or may be lost, which is before anybody else can acquire it. */
  readonly signal: AbortSignal = this.#ended.signal;
  readonly #transport: Transport;
  readonly #ttl: number;
  #validUntil = 0;
  #timers: NodeJS.Timeout[] = [];
  #released: Promise<unknown> | undefined;

  private constructor(transport: Transport, keyspace: string, name: string, ttl: number, token: string) {
    this.#transport = transport;
    this.keyspace = keyspace;
    this.name = name;
    this.#ttl = ttl;
    this.token = BigInt(token);
  }

  /** @internal A client that closes ends the wait first, while it can still withdraw from the lock's queue. */
  static async acquire(transport: Transport, name: string, options: LockOptions): Promise<Lease> {
    const stop = new AbortController();
    const abort = () => stop.abort(options.signal?.reason);
    const unlisten = onAbort([options.signal], abort);
    if (options.signal?.aborted) abort();
    const waiting = Lease.#wait(transport, name, { ...options, signal: stop.signal });
    const waiter = { [Symbol.asyncDispose]: () => (abort(), waiting.then((lease) => lease.release())) };
    transport.leases.add(waiter);
    try {
      return await waiting;
    } catch (error) {
      const closed = error instanceof AbortError && !options.signal?.aborted;
      throw closed ? errorOf({ code: "closed", message: "the client is closed" }) : error;
    } finally {
      unlisten();
      transport.leases.delete(waiter);
    }
  }

  static async #wait(transport: Transport, name: string, options: LockOptions): Promise<Lease> {
    const { keyspace = "default", ttl = 15_000, wait: total = Infinity, ...rest } = options;
    const path = pathOf(keyspace, name, "acquire");
    const deadline = performance.now() + atLeast(0, "wait", total);
    for (;;) {
      const wait = Math.max(0, Math.min(rejoinTime, deadline - performance.now()));
      const idempotencyKey = transport.keys.next(wait + (rest.timeout ?? transport.timeout));
      const wanted = { ...rest, ttl, wait: Math.min(wait, maxWait), idempotencyKey };
      try {
        const grant = await requestGrant(transport, { path, wait }, wanted);
        const lease = new Lease(transport, keyspace, name, ttl, grant.token);
        // The allowance for clock drift grows with the wait, and can use up the whole first grant.
        lease.#hold(performance.now() < grant.renewAt ? grant : await lease.#renew(options.signal));
        transport.leases.add(lease);
        return lease;
      } catch (error) {
        if (error instanceof AbortError) await withdraw(transport, path, wanted);
        // A waiter that was suspended joins again. Whatever it has left in the queue expires.
        if (hasCode(error, "request_id_expired")) transport.keys.distrust();
        else if (!hasCode(error, "locked", "lock_not_held") || performance.now() >= deadline) throw error;
      }
    }
  }

  /** Whether the lock is certain to be held. Unlike `signal`, it is also right while the event loop is blocked. */
  get held(): boolean {
    if (performance.now() >= this.#validUntil) this.#end("was not renewed in time");
    return !this.signal.aborted;
  }

  /** Passes the lock to the next waiter. It is safe to repeat, and succeeds if the lock is already lost. */
  async release(options?: RequestOptions): Promise<void> {
    const held = this.held;
    this.#end("was released");
    const request = { path: pathOf(this.keyspace, this.name, "release"), write: true };
    const timeout = Math.min(this.#ttl, this.#transport.timeout); // After its TTL, the lock is free anyway.
    this.#released ??= this.#transport
      .json(request, { token: String(this.token) }, { timeout, ...options })
      .catch(held ? ignore("lock_not_held") : () => {});
    await this.#released;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  #renew(signal: AbortSignal | undefined, timeout?: number): Promise<Grant> {
    const request = { path: pathOf(this.keyspace, this.name, "renew"), renews: this.#ttl };
    return requestGrant(this.#transport, request, { token: String(this.token), ttl: this.#ttl, signal, timeout });
  }

  /** Schedules the next renewal, and the end of the lease in case that does not succeed. */
  #hold({ renewAt, validUntil }: Grant): void {
    const renew = async () => {
      try {
        const grant = await this.#renew(this.signal, Infinity); // The end of the lease aborts it.
        if (this.held) this.#hold(grant);
      } catch (cause) {
        this.#end("could not be renewed", { cause });
      }
    };
    this.#validUntil = validUntil;
    this.#timers.forEach(clearTimeout);
    this.#timers = [
      after(renewAt - performance.now(), () => void renew()).unref(),
      after(validUntil - performance.now(), () => this.#end("was not renewed in time")).unref(),
    ];
  }

  #end(why: string, options?: { cause: unknown }): void {
    this.#timers.forEach(clearTimeout);
    this.#transport.leases.delete(this);
    this.#ended.abort(errorOf({ code: "lock_not_held", message: `the lock "${this.name}" ${why}` }, options));
  }
}

function pathOf(keyspace: string, name: string, verb: string): string {
  return `/v1/locks/${segment(keyspace)}/${segment(name)}/${verb}`;
}

/** Cancels an acquisition, which would otherwise get the lock and keep it until it expires. */
async function withdraw(transport: Transport, path: string, wanted: LockOptions & WriteOptions): Promise<void> {
  const { body, headers } = jsonBody(fields(wanted));
  const request: Request = { method: "POST", path, write: true, body, headers: { ...headers, "locus-cancel": "true" } };
  await transport.send(request, { idempotencyKey: wanted.idempotencyKey, timeout: withdrawTime }).catch(() => {});
}

/** A grant counts from when its request was sent, because the response may have been delayed for any time. */
async function requestGrant(
  transport: Transport,
  request: Omit<Request, "method">,
  options: LockOptions & { token?: string },
): Promise<Grant> {
  const post: Request = { ...request, ...jsonBody(fields(options)), method: "POST", write: true };
  const { body, attempt } = await transport.send(post, options);
  const grant = JSON.parse(body.toString()) as { token: string; waited_ms: number; valid_for_ms: number };
  const from = attempt.began + grant.waited_ms;
  return { token: grant.token, renewAt: from + grant.valid_for_ms / 3, validUntil: from + grant.valid_for_ms };
}
