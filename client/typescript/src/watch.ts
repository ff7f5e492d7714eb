import type { Attempt, Request } from "./attempt.js";
import { Content, Entry } from "./entry.js";
import { type ErrorBody, errorOf, hasCode, warn } from "./errors.js";
import type { Transport } from "./transport.js";
import { onAbort } from "./waiting.js";
import { dataOf, parameters, segment } from "./wire.js";
import type { Fields, Key, Partition, RequestOptions, Span, Time, Timestamp } from "./wire.js";

/** The `timeout` applies to the start of a watch. After that, it waits through outages until it is closed. */
export interface WatchOptions extends Span, RequestOptions {
  /** Watches one key instead of a span. */
  key?: Key | undefined;
  /** An optional filter. To keep tenants apart, use `table.partition(value)`, which refuses undefined. */
  partition?: Partition | undefined;
  /** Watches only the records that match an expression. One that stops matching is reported as a delete. */
  where?: string | undefined;
  /** Begins with a put for each existing record. The first call of `onResolved` follows the last of them. */
  existing?: boolean | undefined;
  /** Begins with the changes after this time. */
  from?: Time | undefined;
  /** Continues from the `position` of an earlier watch with the same options. */
  position?: string | undefined;
  /** Adds the replaced value to each change. */
  previous?: boolean | undefined;
  /** Also reports a delete when an expired record is removed. */
  expiries?: boolean | undefined;
  /** Is called during the iteration when all changes up to a timestamp have been yielded. */
  onResolved?: (timestamp: Timestamp) => void;
  /** The interval of `onResolved` in milliseconds. The default is 60,000. */
  resolved?: number | undefined;
}

/** A write that a watch reports. The value of a delete is empty. */
export class Change extends Entry {
  readonly kind: "put" | "delete";
  /** The replaced value, if there was one and the watch has the option `previous`. */
  readonly previous: Content | undefined;

  /** @internal */
  constructor(data: Fields) {
    super(data);
    this.kind = data.kind as Change["kind"];
    const previous = dataOf(data, "previous");
    this.previous = previous === undefined ? undefined : new Content(previous);
  }
}

type Event = Partial<Record<"event" | "id" | "data" | "retry", string>>;

/** The changes of some keys, without gaps or repeats. Leaving a `for await` loop closes the watch. */
export class Watch implements AsyncIterable<Change>, AsyncDisposable {
  readonly #events: AsyncGenerator<Event, void>;
  readonly #onResolved: WatchOptions["onResolved"];
  readonly #stop = new AbortController();
  readonly #unlisten: () => void;
  #position: string;
  #started = false;
  #closed = false;

  private constructor(transport: Transport, source: string, options: WatchOptions) {
    const { position = "", onResolved, signal, timeout, ...selection } = options;
    const path = `/v1/watch/${segment(source)}${parameters(selection)}`;
    this.#position = position;
    this.#onResolved = onResolved;
    this.#unlisten = onAbort([signal], () => this.#stop.abort(signal?.reason));
    if (signal?.aborted) this.#stop.abort(signal.reason);
    const request = (): Request => ({ method: "GET", path, headers: { "last-event-id": this.#position } });
    const read = (attempt: Attempt) => this.#read(attempt, transport.watchIdleTimeout);
    this.#events = transport.stream({ request, read, resume: "until closed" }, { signal: this.#stop.signal, timeout });
  }

  /** @internal */
  static async open(transport: Transport, source: string, options: WatchOptions): Promise<Watch> {
    const watch = new Watch(transport, source, options);
    try {
      await watch.#events.next(); // The first event is "start".
    } catch (error) {
      await watch.close();
      throw error;
    }
    return watch;
  }

  /** The position after the last change that was yielded. It is valid for the cluster's retention window. */
  get position(): string {
    return this.#position;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Change, void, undefined> {
    try {
      for await (const { event, data = "{}" } of this.#events) {
        const body = JSON.parse(data) as Fields;
        if (event === "put" || event === "delete") yield new Change(body);
        else if (event === "resolved") this.#onResolved?.(body.timestamp as Timestamp);
      }
    } catch (error) {
      if (!this.#closed && !hasCode(error, "closed")) throw error;
    } finally {
      await this.close();
    }
  }

  /** Ends the watch. A loop over it ends without an error, as it does when the client is closed. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#unlisten();
    this.#stop.abort();
    await this.#events.return();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Yields the server-sent events of one connection. The position moves only when an event is complete. */
  async *#read(attempt: Attempt, silence: number): AsyncGenerator<Event> {
    let event: Event = {};
    for await (const lines of attempt.lines(silence)) {
      for (const line of lines) {
        const colon = line.indexOf(": ");
        if (colon > 0) event[line.slice(0, colon) as keyof Event] = line.slice(colon + 2);
        if (line !== "" || !event.data) continue;
        if (event.event === "failure") {
          attempt.retryAfter = Number(event.retry ?? 0);
          throw errorOf(JSON.parse(event.data) as ErrorBody);
        }
        this.#position = event.id ?? this.#position;
        if (!this.#started && attempt.headers["locus-warning"]) warn(String(attempt.headers["locus-warning"]));
        // A repeated "start" is not progress, so a watch that fails right after each one backs off.
        if (event.event !== "start" || !this.#started) yield event;
        this.#started = true;
        event = {};
      }
    }
    throw errorOf({ code: "unavailable", message: `${attempt.node.origin} has ended the watch` });
  }
}
