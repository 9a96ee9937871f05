/**
 * A tab's part in the choice of an owner, from the time it joins the other tabs until it is frozen or leaves.
 *
 * The owner holds a Web Lock. A tab with a handler takes over from an owner without one. A visible tab takes over from
 * a hidden owner that has no connection, because browsers delay the timers of hidden pages. If the owner stops without
 * an event, a tab that is visible or has a call takes the lock, and the storage refuses the former owner's writes.
 */

import { Timer } from "../agent/timers.js";
import { abortable } from "../agent/waiting.js";
import type { Channel } from "./environment.js";
import { Owner } from "./owner.js";
import { type Announcement, outranks, type TabMessage } from "./protocol.js";
import type { OwningTab } from "./supervisor.js";

/** An owner that ignores this many pings in a row loses the lock. Pings are counted, because clocks include sleep. */
export const PINGS_MAX = 5;
export const PING_MS = 2000;

export interface Candidate extends OwningTab {
  readonly hasCalls: boolean;
  receive(message: TabMessage): void;
  /** The platform refuses the lock altogether, as a browser does where the user has blocked storage. */
  refused(error: unknown): void;
}

export class Election {
  owner: Owner | null = null;
  /** Resolves when the tab has left. */
  readonly done: Promise<void>;
  private channel: Channel | undefined;
  /** Withdraws the request for the lock, or gives it up at once. */
  private attempt = new AbortController();
  private isLeaving = false;
  private unanswered = 0;
  private readonly pings: Timer;

  constructor(private readonly tab: Candidate) {
    this.pings = new Timer(tab.setup.timers);
    this.channel = tab.setup.environment.openChannel?.((message) => {
      if (message.type === "announcement") this.unanswered = 0;
      // An owner listens to no other, which can only be a former one.
      if (this.owner) this.owner.receive(message);
      else tab.receive(message);
    });
    if (this.channel) this.schedulePing();
    this.done = this.run();
  }

  tellOwner(message: TabMessage): void {
    if (this.owner) this.owner.receive(message);
    else this.channel?.post(message);
  }

  /** Ask for the lock if this tab would be a better owner. */
  challenge(announcement: Announcement): void {
    const { handlers, activity } = this.tab;
    const claim = { type: "claim", isSaving: !handlers.isEmpty, isVisible: activity === "visible" } as const;
    if (!this.owner && !this.isLeaving && outranks(claim, announcement)) this.tellOwner(claim);
  }

  /** Leave when the agent is closed. Without a `timeout`, the outbox is left to the next owner. */
  leave(timeout?: number): void {
    this.isLeaving = true;
    if (this.owner) this.owner.supervisor.stop(timeout === undefined ? undefined : { timeout, leave: false });
    else this.abandon();
  }

  /** Leave within this task. An open channel or a lock would also keep the page out of the back/forward cache. */
  abandon(): void {
    this.isLeaving = true;
    this.release();
    this.pings.clear();
    this.channel?.close();
    this.channel = undefined;
  }

  private async run(): Promise<void> {
    while (!this.isLeaving) {
      this.attempt = new AbortController();
      const { signal } = this.attempt;
      const options = this.unanswered > PINGS_MAX ? { steal: true as const } : { signal };
      this.unanswered = 0;
      this.channel?.post({ type: "hello" });
      try {
        await this.tab.setup.environment.withLock(options, () => this.own(signal));
      } catch (error) {
        if (!signal.aborted && (error as Error | null)?.name !== "AbortError") this.tab.refused(error);
      }
      this.release();
    }
    this.abandon();
  }

  private async own(lost: AbortSignal): Promise<void> {
    if (lost.aborted) return; // Chromium grants a request that has just been withdrawn
    this.owner = new Owner(this.tab, lost, (message) => lost.aborted || this.tellAll(message));
    await abortable(this.owner.run(), lost);
    this.release();
  }

  private release(): void {
    const { owner } = this;
    this.owner = null;
    this.attempt.abort();
    if (owner) this.tellAll({ type: "released", term: owner.term });
  }

  private tellAll(message: TabMessage): void {
    this.channel?.post(message);
    this.tab.receive(message);
  }

  /** A page can stop without a `freeze` event: in a dialog, in an endless loop, or in a browser that sends none. */
  private schedulePing(): void {
    this.pings.set(PING_MS, () => {
      this.schedulePing();
      if (this.owner || !(this.tab.activity === "visible" || this.tab.hasCalls)) this.unanswered = 0;
      else if (++this.unanswered > PINGS_MAX) this.attempt.abort();
      else this.channel?.post({ type: "hello" });
    });
  }
}
