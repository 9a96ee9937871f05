/** Tabs in one process. They share a store, a lock and a channel, which behave as a browser's do. */

import type { TestContext } from "node:test";
import { Auth } from "../src/auth/auth.js";
import type { Activity, Environment } from "../src/client/environment.js";
import type { TabMessage } from "../src/client/protocol.js";
import { newClient } from "../src/client/registry.js";
import { type AuthOptions, type ClientEvent, type ClientOptions, type Login, RoamcastError } from "../src/index.js";
import { OPTIONS, Station } from "./client-station.js";
import { MemoryStore, settle } from "./scripted.js";
import { Time } from "./time.js";

export const textOf = (event: ClientEvent) => ("text" in event ? event.text : event.type);

/** The store, the lock and the channel of one name. */
class Storage {
  readonly store = new MemoryStore();
  private readonly channels = new Set<(message: TabMessage) => void>();
  private lock: Promise<unknown> = Promise.resolve();

  constructor(private readonly committed: () => void) {}

  readonly withLock: Environment["withLock"] = (lockOptions, work) =>
    new Promise((resolve, reject) => {
      if ("steal" in lockOptions) throw new Error("no tab here ignores a ping");
      lockOptions.signal.addEventListener("abort", reject);
      this.lock = this.lock.then(work).then(resolve, reject);
    });

  readonly openChannel = (receive: (message: TabMessage) => void) => {
    const listener = (message: TabMessage) => receive(message);
    this.channels.add(listener);
    const post = (message: TabMessage) => {
      const copy = structuredClone(message);
      for (const other of this.channels)
        setImmediate(() => other !== listener && this.channels.has(other) && other(copy));
    };
    return { post, close: () => this.channels.delete(listener) };
  };

  readonly openStore: Environment["openStore"] = async (lost) => {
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
  };
}

/** The activity of one tab. */
class Page {
  private activity: Activity = "hidden";
  private readonly watchers = new Set<(activity: Activity) => void>();

  readonly watch = (onActivity: (activity: Activity) => void) => {
    this.watchers.add(onActivity);
    onActivity(this.activity);
    return () => void this.watchers.delete(onActivity);
  };

  readonly become = (activity: Activity) => {
    this.activity = activity;
    for (const watcher of [...this.watchers]) watcher(activity);
  };
}

export class Origin {
  readonly station = new Station();
  /** The stations of the users who do not use `station`, which serves one host. */
  readonly stations = new Map<string, Station>();
  readonly former = new MemoryStore();
  /** Called after each commit. If it throws, the commit is reported as failed although it is durable. */
  committed = () => {};
  keystore: Environment["keystore"];
  readonly time: Time;
  private readonly storages = new Map<string, Storage>();

  constructor(private readonly t: TestContext) {
    this.time = new Time(t);
  }

  /** The store of the default user. */
  get store(): MemoryStore {
    return this.storage(OPTIONS.user).store;
  }

  /** Everything in all stores, as text. */
  get content(): string {
    return Buffer.concat([...this.storages.values()].flatMap(({ store }) => [...store.records.values()])).toString();
  }

  storage(name: string): Storage {
    const storage = this.storages.get(name) ?? new Storage(() => this.committed());
    this.storages.set(name, storage);
    return storage;
  }

  async pass(seconds = 0): Promise<void> {
    for (let turn = 0; turn < 6; turn++) await settle();
    if (seconds) await this.time.pass(seconds).then(() => this.pass());
  }

  open(options: Partial<ClientOptions> = {}, isServiceWorker = false) {
    const page = this.newPage();
    const all = { ...OPTIONS, ...options };
    const { client } = newClient(all, { ...this.environment(all.user, page), isServiceWorker });
    return Object.assign(client, { become: page.become });
  }

  /** Return running tabs, of which the first is the owner. */
  async three(options?: Partial<ClientOptions>) {
    const tabs = [this.open(options), this.open(options), this.open(options)] as const;
    for (const tab of tabs) tab.onStatus(() => {});
    await this.pass();
    return tabs;
  }

  /** Return the `Auth` of a new tab. After `kill`, that tab writes nothing and calls none of the options. */
  openAuth<L extends Login>(options: Partial<AuthOptions<L>> = {}, isServiceWorker = false) {
    const page = this.newPage();
    let isKilled = false;
    const alive =
      <A extends unknown[], R>(action: (...values: A) => R) =>
      (...values: A) =>
        isKilled ? Promise.reject(new Error("killed")) : action(...values);
    const environment = this.environment("auth", page);
    const { enrol = OPTIONS.enrol, erase = () => {}, revoke = () => {}, checkRevoked } = options;
    const common = { ...OPTIONS, randomBytes: options.randomBytes ?? OPTIONS.randomBytes, crypto: options.crypto };
    const auth = new Auth<L>(
      { ...common, enrol: alive(enrol), erase: alive(erase), revoke: alive(revoke), checkRevoked },
      { ...environment, isServiceWorker, openStore: alive(environment.openStore) },
      (own) => newClient({ ...common, ...own }, { ...this.environment(own.user, page), isServiceWorker }).client,
      (own) => this.environment(own.user, page),
    );
    const kill = () => {
      isKilled = true;
      page.become("frozen");
    };
    this.t.after(kill);
    return Object.assign(auth, { become: page.become, kill });
  }

  private newPage(): Page {
    const page = new Page();
    this.t.after(() => page.become("frozen"));
    return page;
  }

  private environment(name: string, { watch }: Page): Environment {
    const { openStore, withLock, openChannel } = this.storage(name);
    return {
      ...(this.keystore && { keystore: this.keystore }),
      openSocket: () => (this.stations.get(name) ?? this.station).openSocket(),
      openFormerStore: async () => this.former,
      openStore,
      withLock,
      openChannel,
      watch,
    };
  }
}
