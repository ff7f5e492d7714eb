import type http from "node:http";
import type { TLSSocket } from "node:tls";
import { Attempt, type Request } from "./attempt.js";
import type { Endpoint } from "./config.js";
import { errorOf, type LocusError } from "./errors.js";
import { maxWait, type Retry } from "./retry.js";
import { after, onAbort } from "./waiting.js";

/** A node that answers with the header Locus-Heartbeat sends something every second. */
const threeHeartbeats = 3_000;

/** An attempt by HTTP, on a connection that has no other request meanwhile. */
export class HTTPAttempt extends Attempt {
  readonly #outgoing: http.ClientRequest;
  readonly #response: Promise<http.IncomingMessage>;
  readonly #unlisten: () => void;
  readonly #replacement: NodeJS.Timeout | undefined;
  #incoming: http.IncomingMessage | undefined;
  #interruption: LocusError | undefined;
  /** Fails the step that is being awaited. In Bun and Deno, destroying a request does not do so. */
  #failStep: (() => void) | undefined;

  constructor(node: Endpoint, request: Request, private readonly retry: Retry, headers: Record<string, string>) {
    super(node, request);
    const path = node.basePath + request.path;
    const { protocol, hostname, port, agent } = node.target; // A spread here can slow down node:http.
    const outgoing = node.send({ protocol, hostname, port, agent, method: request.method, path, headers });
    this.#outgoing = outgoing;
    this.#response = new Promise((resolve, reject) => outgoing.on("response", resolve).on("error", reject));
    const connected = protocol === "https:" ? "secureConnect" : "connect";
    outgoing.on("socket", (socket) => {
      if (socket.connecting) socket.once(connected, () => (this.uncertain = true));
      else this.uncertain = true;
    });
    outgoing.end(request.body);
    this.#unlisten = onAbort(retry.signals, () => this.#interrupt(retry.aborted()));
    if (retry.replaceAfter > 0) {
      this.#replacement = after(retry.replaceAfter, () => this.#interrupt(errorOf({ code: "replaced", message: "" })));
    }
  }

  get headers(): http.IncomingHttpHeaders {
    return this.#incoming?.headers ?? {};
  }

  get date(): number {
    return Date.parse(this.headers.date ?? "");
  }

  async body(): Promise<Buffer> {
    const body = await this.#guard(this.#response.then((response) => collect((this.#incoming = response))));
    return this.accept(this.#incoming?.statusCode ?? 0, body);
  }

  /** Yields the complete lines of a successful response. Only the time spent waiting for the node counts as silence. */
  async *lines(silence?: number): AsyncGenerator<string[]> {
    const response = await this.#guard(this.#response);
    if (response.statusCode !== 200) await this.body();
    this.#incoming = response;
    this.emitWarnings();
    if (silence && response.headers["locus-heartbeat"]) {
      silence = Math.min(silence, Math.max(this.retry.attemptTimeout, threeHeartbeats));
    }
    response.socket?.unref(); // The timer of a waiting reader keeps the process alive, but an abandoned stream does not.
    const chunks: AsyncIterator<string> = response.setEncoding("utf8")[Symbol.asyncIterator]();
    let rest = "";
    for (let chunk; !(chunk = await this.#guard(chunks.next(), silence)).done; ) {
      const lines = chunk.value.split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop()!;
      yield lines;
    }
    if (rest) throw errorOf({ code: "unavailable", message: `the response of ${this.node.origin} is incomplete` });
  }

  /** Closes the connection, unless it has gone back to the pool after a complete response. */
  close(): void {
    this.#unlisten();
    clearTimeout(this.#replacement);
    this.#outgoing.destroy();
  }

  #interrupt(error: LocusError | undefined): void {
    this.#interruption ??= error;
    this.#failStep?.();
    this.#outgoing.destroy();
  }

  /** Waits for a step of the exchange, and interrupts it if the node is silent for too long. */
  async #guard<T>(step: Promise<T>, silence = this.retry.attemptTimeout): Promise<T> {
    const { origin } = this.node;
    const expire = () => this.#interrupt(errorOf({ code: "timeout", message: `${origin} did not answer in time` }));
    const patience = this.request.slow ? Infinity : (this.request.wait ?? 0);
    const timer = after(Math.min(silence + patience, this.retry.left), expire);
    // The checks must be able to find a frozen node before the attempt is replaced.
    const period = this.#replacement ? Math.min(silence, maxWait / 5) : silence;
    const stopChecks = patience > period ? checkHealth(this.node, period, expire) : undefined;
    try {
      return await new Promise<T>((resolve, reject) => {
        this.#failStep = reject;
        step.then(resolve, reject);
        if (this.#interruption) reject(); // Destroying a request discards what it has buffered.
      });
    } catch (error) {
      throw this.#interruption ?? this.#connectionError(error as NodeJS.ErrnoException);
    } finally {
      clearTimeout(timer);
      stopChecks?.();
    }
  }

  #connectionError(cause: NodeJS.ErrnoException): LocusError {
    // In TLS 1.3, the refusal of a client's certificate arrives after the client has finished its handshake.
    const refused = /^ERR_SSL_.*ALERT_.*(CERTIFICATE|UNKNOWN_CA)/.test(cause.code ?? "");
    if (refused) this.uncertain = false;
    const tls = refused || cause.code === "EPROTO" || (this.#outgoing.socket as TLSSocket | null)?.authorizationError;
    const message = `the connection to ${this.node.origin} failed: ${cause.message.trim() || cause.code}`;
    const code = tls ? "tls" : cause.code === "HPE_INVALID_CONSTANT" ? "bad_response" : "unavailable";
    return errorOf({ code, message }, { cause });
  }
}

/** Calls `onSilence` if a node leaves a health check unanswered for a period. It returns a function that stops it. */
function checkHealth(node: Endpoint, period: number, onSilence: () => void): () => void {
  let pending: http.ClientRequest | undefined;
  const timer = after(period, () => {
    if (pending) return onSilence();
    pending = node.send({ ...node.target, path: `${node.basePath}/healthz` }).on("response", (response) => {
      pending = undefined;
      response.resume();
    });
    pending.on("error", () => {}).end(); // A failed check remains pending.
    timer.refresh();
  });
  return () => {
    clearTimeout(timer);
    pending?.destroy();
  };
}

function collect(response: http.IncomingMessage): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    if (response.destroyed) return reject(response.errored);
    const chunks: Buffer[] = [];
    response.on("data", (chunk: Buffer) => chunks.push(chunk));
    response.on("end", () => resolve(Buffer.concat(chunks))).on("error", reject);
  });
}
