/** Time limits without `AbortSignal.timeout` and `AbortSignal.any`, which React Native lacks. */

import { Timer, type Timers } from "./timers.js";
import { abortable, throwIfAborted } from "./waiting.js";

const RETRY_DELAY_MAX = 30;

/** After this many seconds, `enrol` and `revoke` are given up, and any other callback is reported as slow. */
export const CALLBACK_TIMEOUT = 30;

/** Return the problem of a callback that has exceeded `CALLBACK_TIMEOUT`. */
export function stillRunning(callback: string): string {
  return `${callback} has not finished within ${CALLBACK_TIMEOUT} s, and is still awaited; give its requests a time limit`;
}

/** Return the result of `work`, or undefined after `seconds`. `work` must reject when its signal aborts. */
export async function within<T>(
  timers: Timers,
  seconds: number,
  work: (signal: AbortSignal) => Promise<T>,
  signal?: AbortSignal,
): Promise<T | undefined> {
  throwIfAborted(signal);
  const limit = new AbortController();
  const abort = () => limit.abort();
  const timer = new Timer(timers);
  timer.set(1000 * seconds, abort);
  signal?.addEventListener("abort", abort);
  try {
    return await work(limit.signal);
  } catch (error) {
    throwIfAborted(signal);
    if (limit.signal.aborted) return undefined;
    throw error;
  } finally {
    timer.clear();
    signal?.removeEventListener("abort", abort);
  }
}

/** Wait for `seconds`. Rejects when the signal aborts. */
export function pause(timers: Timers, seconds: number, signal: AbortSignal): Promise<unknown> {
  return within(timers, seconds, (over) => abortable(new Promise(() => {}), over), signal);
}

/** Return the seconds to wait after this many failures in a row. */
export function retryDelay(failures: number): number {
  return Math.min(RETRY_DELAY_MAX, 2 ** (failures - 2));
}
