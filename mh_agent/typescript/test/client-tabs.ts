/** Tabs in one process. They share a store, a lock and a channel, which behave as a browser's do. */

import type { TestContext } from "node:test";
import type { Activity, Environment } from "../src/client/environment.js";
import type { TabMessage } from "../src/client/protocol.js";
import { newClient } from "../src/client/registry.js";
import { type ClientEvent, type ClientOptions, RoamcastError } from "../src/index.js";
import { OPTIONS, Station } from "./client-station.js";
import { MemoryStore, settle } from "./scripted.js";
import { Time } from "./time.js";

export const textOf = (event: ClientEvent) => ("text" in event ? event.text : event.type);

export class Origin {
  readonly station = new Station();
  readonly store = new MemoryStore();
  readonly former = new MemoryStore();
  /** Called after each commit. If it throws, the commit is reported as failed although it is durable. */
  committed = () => {};
  keystore: Environment["keystore"];
  private readonly time: Time;
  private readonly channels = new Set<(message: TabMessage) => void>();
  private lock: Promise<unknown> = Promise.resolve();

  constructor(private readonly t: TestContext) {
    this.time = new Time(t);
  }

  async pass(seconds = 0): Promise<void> {
    for (let turn = 0; turn < 6; turn++) await settle();
    if (seconds) await this.time.pass(seconds).then(() => this.pass());
  }

  open(options: Partial<ClientOptions> = {}, isServiceWorker = false) {
    let report = (_: Activity) => {};
    const environment: Environment = {
      isServiceWorker,
      ...(this.keystore && { keystore: this.keystore }),
      openSocket: this.station.openSocket,
      openStore: async (lost) => this.openStore(lost),
      openFormerStore: async () => this.former,
      withLock: (lockOptions, work) =>
        new Promise((resolve, reject) => {
          if ("steal" in lockOptions) throw new Error("no tab here ignores a ping");
          lockOptions.signal.addEventListener("abort", reject);
          this.lock = this.lock.then(work).then(resolve, reject);
        }),
      openChannel: (receive) => {
        this.channels.add(receive);
        const post = (message: TabMessage) => {
          const copy = structuredClone(message);
          for (const other of this.channels)
            setImmediate(() => other !== receive && this.channels.has(other) && other(copy));
        };
        return { post, close: () => this.channels.delete(receive) };
      },
      watch: (onActivity) => {
        report = onActivity;
        report("hidden");
        return () => {};
      },
    };
    this.t.after(() => report("frozen"));
    const { client } = newClient({ ...OPTIONS, ...options }, environment);
    return Object.assign(client, { become: (activity: Activity) => report(activity) });
  }

  /** Return running tabs, of which the first is the owner. */
  async three(options?: Partial<ClientOptions>) {
    const tabs = [this.open(options), this.open(options), this.open(options)] as const;
    for (const tab of tabs) tab.onStatus(() => {});
    await this.pass();
    return tabs;
  }

  private openStore(lost: AbortSignal): Awaited<ReturnType<Environment["openStore"]>> {
    const error = new RoamcastError("closed", "the lock is lost");
    let stopAgent = (_: RoamcastError) => {};
    const stop = () => stopAgent(error);
    lost.addEventListener("abort", stop);
    return {
      load: () => this.store.load(),
      commit: async (changes) => {
        if (lost.aborted) throw error;
        await this.store.commit(changes);
        await new Promise(setImmediate);
        this.committed();
      },
      close: async () => lost.removeEventListener("abort", stop),
      onLost: (listener) => {
        if (lost.aborted) throw error;
        stopAgent = listener;
      },
    };
  }
}
