import { Listeners } from "../agent/waiting.js";
import type { ClientEvent } from "./snapshots.js";

/** Saves an event. `signal` aborts when the event can no longer be acknowledged here, as after a sign-out. */
export type EventHandler = (event: ClientEvent, context: { signal: AbortSignal }) => unknown;

/** The saving handlers of one tab. They outlast agents and terms, so a new agent can wait for an event of the old one. */
export class Handlers {
  readonly changes = new Listeners<void>();
  isBusy = false;
  /** Wrapped, because two components may register one function. */
  private readonly all = new Set<{ handler: EventHandler }>();

  get isEmpty(): boolean {
    return !this.all.size;
  }

  add(handler: EventHandler): () => void {
    const entry = { handler };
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
  async run(event: ClientEvent, signal: AbortSignal): Promise<unknown[]> {
    const errors: unknown[] = [];
    this.isBusy = true;
    await Promise.all(
      [...this.all].map(async ({ handler }) => {
        try {
          await handler(event, { signal });
        } catch (error) {
          errors.push(error);
        }
      }),
    );
    this.isBusy = false;
    this.changes.emit();
    return errors;
  }
}
