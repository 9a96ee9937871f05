/** The services that a client needs from its platform, for one user. */

import type { Platform, Store } from "../agent/platform.js";
import type { Timers } from "../agent/timers.js";
import type { ClientOptions } from "./options.js";
import type { TabMessage } from "./protocol.js";

/** An app in the `background` detaches, and a `hidden` page does not. A `frozen` page is about to run no more code. */
export type Activity = "visible" | "hidden" | "background" | "frozen";

export interface ErasableStore extends Store {
  /** Remove what the file still holds of deleted records. */
  compact?(): Promise<unknown>;
}

export interface Channel {
  post(message: TabMessage): void;
  close(): void;
}

export interface Environment extends Pick<Platform, "openSocket"> {
  /** A service worker takes part only while it has a call, and never signs a user in. */
  readonly isServiceWorker?: boolean;
  /** Keeps the secret key outside the store. */
  readonly keystore?: { get(): Promise<string | null>; set(key: string): Promise<void>; delete(): Promise<void> };
  /** Open the user's store under the lock. `lost` aborts if the lock is lost before the store is closed. */
  openStore(lost: AbortSignal): Promise<ErasableStore>;
  /** Ask the platform not to evict the store. That may show a dialog, so it is for a user who is signed in. */
  keepStore?(): void;
  /** Open the store that the option `adopt` names. */
  openFormerStore(group: string, name: string, signal: AbortSignal): Promise<ErasableStore>;
  /**
   * Run `work` under the user's lock. Rejects if the request is withdrawn or the lock is stolen.
   *
   * A platform without a channel calls `onWanted` when a request without that option has to wait for this one.
   */
  withLock(
    options: { signal: AbortSignal; onWanted?: () => void } | { steal: true },
    work: () => Promise<void>,
  ): Promise<void>;
  /** Connect to the user's other tabs, on a platform that has tabs. */
  openChannel?(receive: (message: TabMessage) => void): Channel;
  /** Report the activity now and at each change, and changes of network. Return a function that stops that. */
  watch?(onActivity: (activity: Activity) => void, onNetwork: () => void): () => void;
}

/** What the parts of one client share. */
export interface Setup {
  /** `enrol` is that of the latest `createClient`, because it may hold a newer token. */
  options: ClientOptions;
  readonly environment: Environment;
  readonly timers: Timers;
  /** Return 16 random hex digits. */
  randomId(): string;
}

/** Return the lock of a platform without tabs, where a new client only has to wait for one that is ending. */
export function processLock(name: string): Environment["withLock"] {
  // The queues are global, because a bundle may contain two copies of this package.
  const key = Symbol.for("roamcast.locks");
  const queues: Map<string, Queue> = Reflect.get(globalThis, key) ?? new Map();
  Reflect.set(globalThis, key, queues);
  return (options, work) => {
    const before = queues.get(name);
    const onWanted = "onWanted" in options ? options.onWanted : undefined;
    const yielding = before?.yielding ?? [];
    if (onWanted) yielding.push(onWanted);
    else for (const giveWay of yielding.splice(0)) giveWay();
    const done: Promise<void> = (before ?? Promise.resolve()).then(work, work).finally(() => {
      if (queues.get(name) === done) queues.delete(name);
    });
    queues.set(name, Object.assign(done, { yielding }));
    return done;
  };
}

/** The end of the last request, and the requests that give way to a client. */
type Queue = Promise<void> & { yielding?: (() => void)[] };
