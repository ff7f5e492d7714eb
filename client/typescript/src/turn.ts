import { type Signals, Slots } from "./waiting.js";

/** The operations on which transactions of one client are conflicting. A line is removed with its last loser. */
export type Lines = Map<string, { slot: Slots; losers: number }>;

/** After this time a new transaction goes on without its turn, because it may be nested in the holder. */
const maxWait = 2000;

/**
 * The place of a transaction in the line for a busy operation, such as the get of a counter. With backoff alone, new
 * transactions would starve those that have already lost. Turns only avoid conflicts; the nodes still detect them.
 */
export class Turn {
  /** The operation whose result has changed under this transaction, which makes it a loser. */
  stale: string | undefined;
  #leave: (() => void) | undefined;

  constructor(private readonly lines: Lines) {}

  /** Waits if one of the operations is busy. A transaction joins only one line, so two cannot wait for each other. */
  async take(operations: string[], ms: number, signals: Signals): Promise<void> {
    const busy = operations.find((each) => each === this.stale || this.lines.has(each));
    if (this.#leave || busy === undefined) return;
    const line = this.lines.get(busy) ?? { slot: new Slots(1), losers: 0 };
    this.lines.set(busy, line);
    const loser = busy === this.stale;
    if (loser) line.losers++;
    const taken = await line.slot.take(Math.min(ms / 2, loser ? Infinity : maxWait), signals);
    this.#leave = () => {
      if (taken) line.slot.give();
      if (loser && --line.losers === 0) this.lines.delete(busy);
    };
  }

  /** Passes the turn on, at the end of a run. */
  leave(): void {
    this.#leave?.();
    this.#leave = undefined;
  }
}
