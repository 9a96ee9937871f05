/** Listeners, and waits for conditions. */

import { Timer, type Timers } from "./timers.js";

export interface WaitOptions {
  /** Ends the wait, which then rejects with the signal's reason. */
  signal?: AbortSignal | undefined;
}

export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw reasonOf(signal);
}

/** React Native's signals have no reason. */
function reasonOf(signal: AbortSignal): unknown {
  return signal.reason ?? Object.assign(new Error("aborted"), { name: "AbortError" });
}

/** Wait for `work`, but reject as soon as the signal aborts. A result that comes later is passed to `discard`. */
export function abortable<T>(work: Promise<T>, signal?: AbortSignal, discard?: (late: T) => unknown): Promise<T> {
  if (!signal) return work;
  return new Promise((resolve, reject) => {
    const abort = () => reject(reasonOf(signal));
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    work
      .then((result) => (signal.aborted ? discard?.(result) : resolve(result)))
      .catch(reject)
      .then(() => signal.removeEventListener("abort", abort));
  });
}

export class Listeners<T> {
  private readonly all = new Set<(value: T) => void>();

  get isEmpty(): boolean {
    return !this.all.size;
  }

  /** Return a function that removes the listener. */
  add(listener: (value: T) => void): () => void {
    this.all.add(listener);
    return () => this.all.delete(listener);
  }

  /** A listener's exception becomes an uncaught one, and disturbs neither the agent nor the other listeners. */
  emit(value: T): void {
    for (const listener of [...this.all]) {
      try {
        if (this.all.has(listener)) listener(value); // an earlier one may have removed it
      } catch (error) {
        setTimeout(() => {
          throw error;
        });
      }
    }
  }
}

/** Call `poll` now and after every change, until it returns something other than undefined. */
export function until<T>(changes: Listeners<void>, poll: () => T | undefined, signal?: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const check = () => {
      try {
        throwIfAborted(signal);
        const result = poll();
        if (result === undefined) return;
        resolve(result);
      } catch (error) {
        reject(error);
      }
      remove();
      signal?.removeEventListener("abort", check);
    };
    const remove = changes.add(check);
    signal?.addEventListener("abort", check);
    check();
  });
}

/** A time limit whose end counts as a change. If its timer does not fire, the next change finds it over. */
export class TimeLimit {
  private end: number;
  private readonly timer: Timer;

  constructor({ changes, timers }: { changes: Listeners<void>; timers: Timers }, seconds: number) {
    this.end = performance.now() + 1000 * seconds;
    this.timer = new Timer(timers);
    this.timer.set(1000 * seconds, () => {
      this.end = 0;
      changes.emit();
    });
  }

  get isOver(): boolean {
    return performance.now() >= this.end;
  }

  cancel(): void {
    this.timer.clear();
  }
}
