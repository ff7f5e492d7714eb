export type Signals = readonly (AbortSignal | undefined)[];

const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls `listener` when one of the signals is aborted from now on, and returns a function that removes it. Each signal
 * gets one event listener, because Node.js warns of a leak if more than ten requests listen to the same signal.
 */
export function onAbort(signals: Signals, listener: () => void): () => void {
  for (const signal of signals) {
    if (!signal || listeners.get(signal)?.add(listener)) continue;
    const all = new Set([listener]);
    listeners.set(signal, all);
    signal.addEventListener("abort", () => all.forEach((each) => each()), { once: true });
  }
  return () => signals.forEach((signal) => signal && listeners.get(signal)?.delete(listener));
}

/** Like setTimeout, which would take a delay of more than 24 days for 1 ms. */
export function after(ms: number, callback: () => void): NodeJS.Timeout {
  return setTimeout(callback, Math.min(Math.max(0, Math.ceil(ms)), 2 ** 31 - 1));
}

/** Waits for a time, or until one of the signals is aborted. It never rejects. */
export async function sleep(ms: number, ...signals: Signals): Promise<void> {
  if (signals.some((signal) => signal?.aborted)) return;
  await new Promise<void>((resolve) => {
    const timer = after(ms, wake);
    const remove = onAbort(signals, wake);
    function wake() {
      clearTimeout(timer);
      remove();
      resolve();
    }
  });
}

/** A semaphore that serves its waiters in order. */
export class Slots {
  readonly #waiters = new Set<AbortController>();
  #free: number;

  constructor(count: number) {
    this.#free = count;
  }

  /** Takes a slot, and returns false if the time runs out or a signal is aborted first. */
  async take(ms: number, signals: Signals): Promise<boolean> {
    if (this.#free > 0) {
      this.#free--;
      return true;
    }
    const turn = new AbortController();
    this.#waiters.add(turn);
    await sleep(ms, turn.signal, ...signals);
    this.#waiters.delete(turn);
    return turn.signal.aborted;
  }

  give(): void {
    const [next] = this.#waiters;
    if (next) {
      this.#waiters.delete(next);
      next.abort(null);
    } else {
      this.#free++;
    }
  }
}
