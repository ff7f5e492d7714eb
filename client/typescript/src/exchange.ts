import { validateHeaderValue } from "node:http";
import { Attempt, type Request } from "./attempt.js";
import { errorOf } from "./errors.js";
import type { Retry } from "./retry.js";
import type { Socket } from "./socket.js";
import { after, onAbort } from "./waiting.js";

/** @internal An attempt on a socket. */
export class Exchange extends Attempt {
  /** The parts of the response's body that have arrived. */
  readonly parts: Buffer[] = [];
  readonly id: number;
  readonly #timer: NodeJS.Timeout;
  readonly #unlisten: (() => void) | undefined;
  #resolve!: (body: Buffer) => void;
  #reject!: (error: unknown) => void;
  readonly #body = new Promise<Buffer>((resolve, reject) => {
    this.#resolve = resolve;
    this.#reject = reject;
  });
  #head = "";
  #headers: Record<string, string> | undefined;

  constructor(readonly socket: Socket, request: Request, private readonly retry: Retry) {
    super(socket.node, request);
    const timeout = Math.min(retry.attemptTimeout, retry.left);
    let head = `${request.method} ${request.path}`;
    for (const name in request.headers) {
      validateHeaderValue(name, request.headers[name]!);
      head += `\n${name}: ${request.headers[name]}`;
    }
    const { idempotencyKey: key, signal } = retry.policy;
    if (key) head += `\nIdempotency-Key: ${key}\nLocus-Deadline: ${socket.deadline(timeout, signal)}`;

    this.id = socket.send(this, head, request.body ?? "");
    this.#timer = after(timeout, () => this.fail("timeout", `${this.node.origin} did not answer in time`));
    // The socket listens for the closing of the client.
    this.#unlisten = signal && onAbort([signal], () => this.fail("aborted", ""));
  }

  get headers(): Record<string, string> {
    if (this.#headers) return this.#headers;
    this.#headers = {};
    for (const line of this.#head.split("\n")) {
      const colon = line.indexOf(":");
      if (colon > 0) this.#headers[line.slice(0, colon)] = line.slice(colon + 2);
    }
    return this.#headers;
  }

  /** The store that has served the request, if that is not the socket's. */
  get leaseholder(): string | undefined {
    return this.#head.includes("locus-leaseholder") ? this.headers["locus-leaseholder"] : undefined;
  }

  get date(): number {
    return this.socket.date;
  }

  body(): Promise<Buffer> {
    return this.#body;
  }

  /** Takes the end of the response. The body is a copy, so that a small value does not keep a message in memory. */
  answer(status: number, head: string): void {
    this.#head = head;
    try {
      this.#resolve(this.accept(status, Buffer.concat(this.parts)));
    } catch (error) {
      this.#reject(error);
    }
  }

  /** Ends the attempt without a response. A request that is still queued does not leave. An abort hides other errors. */
  fail(code: string, message: string): void {
    this.socket.cancel(this);
    this.#reject(this.retry.aborted() ?? errorOf({ code, message }));
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#unlisten?.();
    this.socket.cancel(this);
  }
}
