import { Content, Entry } from "./entry.js";
import { Events } from "./events.js";
import type { Transport } from "./transport.js";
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
  /** The value of each `$name` in `where`. */
  params?: object | undefined;
  /** Begins with a put for each existing record. The first call of `onResolved` follows the last of them. */
  existing?: boolean | undefined;
  /** Begins with the changes after this time. */
  from?: Time | undefined;
  /** Continues from the `position` of an earlier watch with the same options. */
  position?: string | undefined;
  /** Adds the replaced value to each change. */
  previous?: boolean | undefined;
  /** Reports a delete when an expired record is removed. The default is true, or the setting of `position`. */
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

/** The changes of some keys, without gaps or repeats. Leaving a `for await` loop closes the watch. */
export class Watch extends Events implements AsyncIterable<Change> {
  readonly #onResolved: WatchOptions["onResolved"];

  private constructor(transport: Transport, source: string, options: WatchOptions) {
    const { position = "", onResolved, ...selection } = options;
    super(transport, { method: "GET", path: `/v1/watch/${segment(source)}${parameters(selection)}` }, options);
    this.lastID = position;
    this.#onResolved = onResolved;
  }

  /** @internal */
  static async open(transport: Transport, source: string, options: WatchOptions): Promise<Watch> {
    const watch = new Watch(transport, source, options);
    try {
      await watch.stream.next(); // The first event is "start".
    } catch (error) {
      await watch.close();
      throw error;
    }
    return watch;
  }

  /** The position after the last change that was yielded. It is valid for the cluster's retention window. */
  get position(): string {
    return this.lastID;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Change, void, undefined> {
    for await (const { event, data = "{}" } of this.events()) {
      const body = JSON.parse(data) as Fields;
      if (event === "put" || event === "delete") yield new Change(body);
      else if (event === "resolved") this.#onResolved?.(body.timestamp as Timestamp);
    }
  }
}
