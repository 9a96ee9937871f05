import { retryDelay } from "../agent/time-limits.js";
import { GLOBAL_TIMERS, Timer } from "../agent/timers.js";
import { Listeners, until } from "../agent/waiting.js";

/** Between the reads of a burst, the database is left to the handlers for this long. */
const PAUSE_MS = 100;

/** Repeats a read whenever that is requested, one at a time. A burst of requests shares one read. */
export class Rereader {
  /** The number of requests, and how many of them came before the start of the latest successful read. */
  private requested = 0;
  private served = 0;
  private failures = 0;
  private isReading = false;
  private readonly retry = new Timer(GLOBAL_TIMERS);
  private readonly progress = new Listeners<void>();

  /** `read` must not reject. If it returns false, it is repeated after a growing pause, or at the next request. */
  constructor(private readonly read: () => Promise<boolean>) {}

  readonly request = (): void => {
    this.requested++;
    this.retry.clear();
    if (!this.isReading) void this.run();
  };

  /** Drop the requests so far. */
  cancel(): void {
    this.retry.clear();
    this.serve(this.requested);
  }

  /** Resolves when the requests so far have been served or dropped. */
  caughtUp(): Promise<unknown> {
    const { requested } = this;
    return until(this.progress, () => this.served >= requested || undefined);
  }

  private async run(): Promise<void> {
    this.isReading = true;
    while (this.served < this.requested) {
      const { requested } = this;
      const hasSucceeded = await this.read();
      this.failures = hasSucceeded ? 0 : this.failures + 1;
      if (hasSucceeded) this.serve(requested);
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
      if (this.served < requested && this.requested === requested) {
        this.retry.set(1000 * retryDelay(this.failures) - PAUSE_MS, this.request);
        break;
      }
    }
    this.isReading = false;
  }

  private serve(requested: number): void {
    this.served = Math.max(this.served, requested);
    this.progress.emit();
  }
}
