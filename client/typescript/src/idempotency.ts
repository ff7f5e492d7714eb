import { randomUUID } from "node:crypto";
import type { Attempt } from "./attempt.js";

const minute = 60_000;

/** One moment by both local clocks. */
interface Moment {
  monotonic: number;
  wall: number;
}

/**
 * Returns the most milliseconds that may have passed since a moment. The monotonic clock may stand still while the
 * machine is suspended, and the wall clock may jump.
 */
export function since({ monotonic, wall }: Moment): number {
  return Math.max(performance.now() - monotonic, Math.abs(Date.now() - wall));
}

/**
 * Makes the automatic idempotency keys. A key names the time until which the nodes keep its outcome, and after which they
 * refuse it. That time is by their clock, so the local clocks only measure the age of the last Date header.
 */
export class AutomaticKeys {
  #seen = { date: NaN, monotonic: 0, wall: 0 };
  #learnAfter = 0;

  /** Returns the key of a call that may last so many milliseconds. In doubt it names no time, and is kept for an hour. */
  next(duration: number): string {
    const { date } = this.#seen;
    const age = since(this.#seen);
    if (Number.isNaN(date) || age > minute || duration > 45 * minute) return randomUUID();
    return `locus-until-${Math.ceil(date + age + duration + minute)}-${randomUUID()}`;
  }

  /** Reads the time of a response, but only once a second, because parsing headers is slow. */
  learn(attempt: Attempt): void {
    if (attempt.began < this.#learnAfter) return;
    this.#learnAfter = attempt.began + 1000;
    this.#seen = { date: Date.parse(attempt.headers.date ?? ""), monotonic: attempt.began, wall: Date.now() };
  }

  /** Names no times for a while, after a key was refused. The Date headers may be those of a proxy with a wrong clock. */
  distrust(): void {
    this.#seen.date = NaN;
    this.#learnAfter = performance.now() + minute;
  }
}
