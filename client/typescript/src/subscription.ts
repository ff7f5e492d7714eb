import { setImmediate } from "node:timers/promises";
import type { Request } from "./attempt.js";
import { errorOf, type LocusError } from "./errors.js";
import { type Event, Events } from "./events.js";
import type { ViewOptions } from "./functions.js";
import { parseJSON } from "./json.js";
import type { Transport } from "./transport.js";

/** `timeout` applies to the first result. After that, a subscription waits through outages until it is closed. */
export interface SubscribeOptions extends ViewOptions {
  /**
   * Is called during the iteration when the view's code has failed, after which the loop goes on. Without this option,
   * the loop throws the error.
   */
  onError?: ((error: LocusError) => unknown) | undefined;
}

/** The results of a view. It starts with its `for await` loop, and leaving that loop closes it. */
export class Subscription<Result> extends Events implements AsyncIterable<Result> {
  readonly #onError: SubscribeOptions["onError"];
  #receiving: Promise<void> | undefined;
  #latest: Event = {};
  #ended = false;
  #wake = () => {};

  /** @internal */
  constructor(transport: Transport, request: Request, options: SubscribeOptions) {
    // The heartbeats of a subscription are three times as frequent as those of a watch.
    super(transport, request, options, transport.watchIdleTimeout / 3);
    this.#onError = options.onError;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Result, void, undefined> {
    if (this.#receiving) throw new TypeError("a subscription can have only one loop");
    this.#receiving = this.#receive();
    this.#receiving.catch(() => {}); // The loop throws its error when the consumer asks for the next result.

    let last: Event = {};
    try {
      for (;;) {
        await setImmediate(); // A consumer that has blocked the event loop may have left newer results in the socket.
        if (this.#ended) return await this.#receiving;

        const { event, data } = this.#latest;
        const nothingNew = !data || (event === last.event && data === last.data);
        if (nothingNew) await new Promise<void>((wake) => (this.#wake = wake));
        else if (event === "result") yield parseJSON<Result>(data);
        else if (this.#onError) await this.#onError(errorOf(parseJSON(data)));
        else throw errorOf(parseJSON(data));
        last = { event, data };
      }
    } finally {
      await this.close();
    }
  }

  /** Reads events as they arrive and keeps only the last, so that no backlog builds up behind a slow consumer. */
  async #receive(): Promise<void> {
    try {
      for await (const event of this.events()) {
        if (event.event === "result" || event.event === "error") this.#latest = event;
        this.#wake();
      }
    } finally {
      this.#ended = true;
      this.#wake();
    }
  }
}
