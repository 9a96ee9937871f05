/**
 * Take a Web Lock only while the page runs.
 *
 * A browser grants a lock to a frozen page too, which then neither uses nor releases it. A page therefore withdraws
 * its requests when it is frozen or left, and makes them again when it continues.
 */

import { abortable, Listeners, until } from "../agent/waiting.js";
import { RoamcastError } from "../errors.js";

/** A page whose timers still run this long after it was told to stop has continued, even if no event has said so. */
const AWAKE_MS = 1000;

export interface LockOptions {
  /** Reject with `state-in-use` instead of waiting. */
  ifAvailable?: boolean | undefined;
  signal?: AbortSignal | undefined;
}

/** It outlives each request, because an application may open its next agent while the page is being frozen. */
class Page {
  isStopped = false;
  readonly changes = new Listeners<void>();
  private timer: ReturnType<typeof setTimeout> | undefined;

  constructor() {
    if (!globalThis.document) return; // a worker has none of these events
    globalThis.addEventListener("pagehide", () => this.set(true), true);
    globalThis.addEventListener("pageshow", () => this.set(false), true);
    document.addEventListener("freeze", () => this.set(true), true);
    document.addEventListener("resume", () => this.set(false), true);
  }

  private set(isStopped: boolean): void {
    clearTimeout(this.timer);
    if (isStopped) this.timer = setTimeout(() => this.set(false), AWAKE_MS);
    this.isStopped = isStopped;
    this.changes.emit();
  }
}

let thisPage: Page | undefined;

/** Take the lock, and return the function that releases it. The caller must release it when the page stops. */
export async function takeLock(name: string, { ifAvailable, signal }: LockOptions = {}): Promise<() => void> {
  thisPage ??= new Page();
  const page = thisPage;
  for (;;) {
    await until(page.changes, () => !page.isStopped || undefined, signal);
    if (page.isStopped || signal?.aborted) continue;
    const attempt = new AbortController();
    const withdraw = () => attempt.abort();
    const stopWatching = page.changes.add(() => page.isStopped && withdraw());
    signal?.addEventListener("abort", withdraw);
    try {
      // Chromium may still grant a request that has just been withdrawn.
      return await abortable(request(name, ifAvailable, attempt.signal), attempt.signal, (release) => release());
    } catch (error) {
      if (!attempt.signal.aborted) throw error;
    } finally {
      stopWatching();
      signal?.removeEventListener("abort", withdraw);
    }
  }
}

function request(name: string, ifAvailable: boolean | undefined, signal: AbortSignal): Promise<() => void> {
  return new Promise((resolve, reject) => {
    const granted = (held: Lock | null) => {
      if (!held) throw new RoamcastError("state-in-use", "another tab has this state; close its agent, or wait for it");
      return new Promise<void>((release) => resolve(release));
    };
    navigator.locks.request(name, ifAvailable ? { ifAvailable } : { signal }, granted).catch(reject);
  });
}
