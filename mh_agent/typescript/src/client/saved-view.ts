import { CALLBACK_TIMEOUT, stillRunning } from "../agent/time-limits.js";
import { GLOBAL_TIMERS, Timer } from "../agent/timers.js";
import type { Client } from "./client.js";
import { Rereader } from "./rereader.js";

/** For each client, the readers of the views that have a subscriber. */
const readers = new WeakMap<Client, Set<Rereader>>();

/** The latest result of a read of the application's database. */
export class SavedView<T> {
  private value: T | undefined;
  private changed: (() => void) | null = null;
  private readonly reader = new Rereader(() => this.read());
  private readonly watchdog = new Timer(GLOBAL_TIMERS);
  private isLoading = false;

  constructor(
    private readonly client: Client,
    private readonly load: () => T | Promise<T>,
  ) {}

  readonly current = () => (this.client.status.state === "signed-out" ? undefined : this.value);

  /** It has one subscriber at a time. */
  readonly subscribe = (changed: () => void) => {
    const { client, reader } = this;
    const removers = [client.onSaved(reader.request), client.onStatus(changed)];
    readers.set(client, (readers.get(client) ?? new Set()).add(reader));
    this.changed = changed;
    if (this.isLoading) this.watch(); // React may subscribe again during a read
    reader.request();
    return () => {
      this.changed = null;
      for (const remove of removers) remove();
      readers.get(client)?.delete(reader);
      reader.cancel();
      this.watchdog.clear();
    };
  };

  private async read(): Promise<boolean> {
    this.isLoading = true;
    this.watch();
    try {
      this.value = await this.load();
    } catch (error) {
      console.error("roamcast: the function of useSaved has failed, and will be called again:", error);
      return false;
    } finally {
      this.isLoading = false;
      this.watchdog.clear();
    }
    this.changed?.();
    return true;
  }

  private watch(): void {
    const report = () => console.error(`roamcast: ${stillRunning("the function of useSaved")}`);
    this.watchdog.set(1000 * CALLBACK_TIMEOUT, report);
  }
}

/** Wait until the client's views, and any that replace them meanwhile, have read the events that were saved so far. */
export async function savedViewsCaughtUp(client: Client): Promise<void> {
  const awaited = new Set<Rereader>();
  for (;;) {
    const others = [...(readers.get(client) ?? [])].filter((reader) => !awaited.has(reader));
    if (!others.length) return;
    for (const reader of others) awaited.add(reader);
    await Promise.all(others.map((reader) => reader.caughtUp()));
  }
}
