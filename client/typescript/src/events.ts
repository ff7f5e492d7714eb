import type { Request } from "./attempt.js";
import { type ErrorBody, errorOf, hasCode, warn } from "./errors.js";
import type { HTTPAttempt } from "./http.js";
import type { Transport } from "./transport.js";
import { onAbort } from "./waiting.js";
import type { RequestOptions } from "./wire.js";

export type Event = Partial<Record<"event" | "id" | "data" | "retry", string>>;

/** Server-sent events. After the first one, the stream waits through outages and resumes until it is closed. */
export class Events implements AsyncDisposable {
  /** @internal */
  protected lastID = "";
  /** @internal */
  protected readonly stream: AsyncGenerator<Event, void>;
  readonly #stop = new AbortController();
  readonly #unlisten: () => void;
  #started = false;
  #closed = false;

  /** @internal */
  constructor(
    transport: Transport,
    first: Request,
    { signal, timeout }: RequestOptions,
    silence = transport.watchIdleTimeout,
  ) {
    this.#unlisten = onAbort([signal], () => this.#stop.abort(signal?.reason));
    if (signal?.aborted) this.#stop.abort(signal.reason);

    const headers = { ...first.headers, "locus-heartbeat": "1s" };
    const request = () => ({ ...first, headers: { ...headers, "last-event-id": this.lastID } });
    const read = (attempt: HTTPAttempt) => this.#read(attempt, silence);
    this.stream = transport.stream({ request, read, resume: "until closed" }, { signal: this.#stop.signal, timeout });
  }

  /** @internal Leaving the loop closes the stream. */
  protected async *events(): AsyncGenerator<Event, void, undefined> {
    try {
      yield* this.stream;
    } catch (error) {
      if (!this.#closed && !hasCode(error, "closed")) throw error;
    } finally {
      await this.close();
    }
  }

  /** Ends the stream. A loop over it ends without an error, as it does when the client is closed. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#unlisten();
    this.#stop.abort();
    await this.stream.return();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Yields the server-sent events of one connection. The position moves only when an event is complete. */
  async *#read(attempt: HTTPAttempt, silence: number): AsyncGenerator<Event> {
    let event: Event = {};
    for await (const lines of attempt.lines(silence)) {
      for (const line of lines) {
        const colon = line.indexOf(": ");
        if (colon > 0) event[line.slice(0, colon) as keyof Event] = line.slice(colon + 2);
        if (line !== "" || !event.data) continue;

        // An empty line has completed the event.
        if (event.event === "failure") {
          attempt.retryAfter = Number(event.retry ?? 0);
          throw errorOf(JSON.parse(event.data) as ErrorBody);
        }
        this.lastID = event.id ?? this.lastID;
        const warning = !this.#started && event.event === "start" && attempt.headers["locus-warning"];
        if (warning) warn(String(warning));

        // A repeated "start" is not progress, so a watch that fails right after each one backs off.
        if (event.event !== "start" || !this.#started) yield event;
        this.#started = true;
        event = {};
      }
    }
    throw errorOf({ code: "unavailable", message: `${attempt.node.origin} has ended the stream` });
  }
}
