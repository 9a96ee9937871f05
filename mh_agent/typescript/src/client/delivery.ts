/** Pass an agent's events to the handlers, one batch at a time, and acknowledge each when all have saved it. */

import type { Agent } from "../agent/agent.js";
import { retryDelay, within } from "../agent/time-limits.js";
import type { Timers } from "../agent/timers.js";
import type { Unsent } from "../agent/unsent.js";
import { until } from "../agent/waiting.js";
import { AgentEnded, messageOf } from "../errors.js";
import type { Handlers } from "./handlers.js";
import { type ClientEvent, eventSnapshot } from "./snapshots.js";

export class Delivery {
  /** Why the current event could not be saved. */
  problem: string | null = null;
  private failures = 0;
  private readonly stopping = new AbortController();
  private readonly abandoned = new AbortController();
  private readonly done: Promise<void>;

  constructor(
    private readonly agent: Agent,
    private readonly unsent: Unsent,
    private readonly handlers: Handlers,
    private readonly timers: Timers,
    private readonly report: { saved(event: ClientEvent): void; changed(): void },
  ) {
    this.done = this.run().catch(() => {}); // it was stopped, or the agent was, which its supervisor notices
  }

  /** Take no further event. Resolves when the current one is finished. */
  stop(): Promise<void> {
    this.stopping.abort();
    return this.done;
  }

  /** Stop, and leave the current event unacknowledged. */
  abandon(): void {
    this.stopping.abort();
    this.abandoned.abort();
  }

  private async run(): Promise<void> {
    const { agent, handlers } = this;
    const { signal } = this.stopping;
    for (;;) {
      await until(handlers.changes, () => (!handlers.isEmpty && !handlers.isBusy) || undefined, signal);
      try {
        if (!(await this.deliver())) return;
      } catch (error) {
        const hasRejoined = error instanceof AgentEnded && (await agent.waitFor(() => !agent.status.ended, { signal }));
        if (!hasRejoined) return;
      }
      const pause = (over: AbortSignal) => until(handlers.changes, () => undefined, over);
      if (this.failures) await within(this.timers, retryDelay(this.failures), pause, signal);
    }
  }

  /** Return true at a batch that was not saved. Leaving the loop gives it back to the agent, unacknowledged. */
  private async deliver(): Promise<boolean> {
    const { signal } = this.stopping;
    for await (const received of this.agent.batches(() => this.handlers.limit, { signal })) {
      if (signal.aborted || this.handlers.isEmpty) return true;
      const events = received.map(eventSnapshot);
      const errors = await this.handlers.run(events, this.abandoned.signal);
      if (this.abandoned.signal.aborted) return true;
      for (const error of errors) console.error("roamcast: a handler of onEvent has failed:", error);
      if (received.some(({ type }) => type !== "live")) {
        this.count(errors);
        if (errors.length) return true;
      }
      // Before the acknowledgement, so that a crash between the two cannot hide the event from the other tabs.
      for (const event of events) this.report.saved(event);
      for (const event of received) this.unsent.answered(event);
      // The agent passes on the next event only when this is durable, and stops if it fails.
      this.agent.ack(received).catch(() => {});
    }
    return false;
  }

  private count(errors: unknown[]): void {
    if (!errors.length && !this.failures) return;
    this.failures = errors.length ? this.failures + 1 : 0;
    this.problem = errors.length ? `a handler has failed, and will get the event again: ${messageOf(errors[0])}` : null;
    this.report.changed();
  }
}
