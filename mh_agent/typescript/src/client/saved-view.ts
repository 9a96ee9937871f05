import type { BasicClient } from "./client.js";

/** Between the reads of a burst, the database is left to the handlers for this long. */
const PAUSE_MS = 100;

/** The latest result of a read, by default of the application's database. A burst of changes shares one read. */
export class SavedView<T> {
  private value: T | undefined;
  private changed: (() => void) | null = null;
  private isDue = false;
  private isReading = false;

  constructor(
    private readonly client: BasicClient,
    private readonly load: () => T | Promise<T>,
    private readonly onChange = (listener: () => void) => client.onSaved(listener),
  ) {}

  readonly current = () => (this.client.status.state === "signed-out" ? undefined : this.value);

  /** It has one subscriber at a time. */
  readonly subscribe = (changed: () => void) => {
    const removers = [this.onChange(() => void this.read()), this.client.onStatus(changed)];
    this.changed = changed;
    void this.read();
    return () => {
      this.changed = null;
      for (const remove of removers) remove();
    };
  };

  private async read(): Promise<void> {
    this.isDue = true;
    if (this.isReading) return;
    this.isReading = true;
    while (this.isDue && this.changed) {
      this.isDue = false;
      try {
        this.value = await this.load();
      } catch (error) {
        console.error("roamcast: the function of useSaved has failed:", error);
      }
      this.changed?.();
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    }
    this.isReading = false;
  }
}
