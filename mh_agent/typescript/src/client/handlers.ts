import { CALLBACK_TIMEOUT } from "../agent/time-limits.js";
import { Timer, type Timers } from "../agent/timers.js";
import { Listeners } from "../agent/waiting.js";
import type { ClientEvent } from "./snapshots.js";

/**
 * Saves an event. `signal` aborts when the event can no longer be acknowledged here: after a failed write, a sign-out,
 * or the loss of the lock. Check it before you write.
 */
export type EventHandler = (event: ClientEvent, context: { signal: AbortSignal }) => unknown;

/** Saves events that have arrived together, in their order. */
export type BatchHandler = (events: readonly ClientEvent[], context: { signal: AbortSignal }) => unknown;

export const BATCH_MAX = 1000;

interface Entry {
  handler: BatchHandler;
  /** The most events that may share an acknowledgement. */
  limit: number;
}

/** The saving handlers of one tab. They outlast agents and terms, so a new agent can wait for an event of the old one. */
export class Handlers {
  readonly changes = new Listeners<void>();
  isBusy = false;
  /** Whether the current call has exceeded `CALLBACK_TIMEOUT`. */
  isOverdue = false;
  /** Wrapped, because two components may register one function. */
  private readonly all = new Set<Entry>();
  private readonly watchdog: Timer;

  constructor(timers: Timers) {
    this.watchdog = new Timer(timers);
  }

  get isEmpty(): boolean {
    return !this.all.size;
  }

  /** The size of the next batch. A handler of single events relies on an acknowledgement after each. */
  get limit(): number {
    return Math.min(BATCH_MAX, ...Array.from(this.all, ({ limit }) => limit));
  }

  add(handler: EventHandler): () => void {
    // It gets several events only if it was added while they were on their way.
    const inTurn: BatchHandler = async (events, context) => {
      for (const event of events) if (!context.signal.aborted) await handler(event, context);
    };
    return this.register({ handler: inTurn, limit: 1 });
  }

  addForBatches(handler: BatchHandler): () => void {
    return this.register({ handler, limit: BATCH_MAX });
  }

  private register(entry: Entry): () => void {
    // A render may remove and add several handlers. They take effect together.
    const report = () => void Promise.resolve().then(() => this.changes.emit());
    this.all.add(entry);
    report();
    return () => {
      this.all.delete(entry);
      report();
    };
  }

  /** Call all handlers, and wait for all even if one fails. Return their errors. */
  async run(events: readonly ClientEvent[], signal: AbortSignal): Promise<unknown[]> {
    const errors: unknown[] = [];
    this.isBusy = true;
    this.watchdog.set(1000 * CALLBACK_TIMEOUT, () => {
      this.isOverdue = true;
      this.changes.emit();
    });
    await Promise.all(
      [...this.all].map(async ({ handler }) => {
        try {
          await handler([...events], { signal });
        } catch (error) {
          errors.push(error);
        }
      }),
    );
    this.stopWatching();
    this.isBusy = this.isOverdue = false;
    this.changes.emit();
    return errors;
  }

  /** Clear the timer of the current call, which would keep a process alive after its client has ended. */
  stopWatching(): void {
    this.watchdog.clear();
  }
}
