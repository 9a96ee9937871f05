/**
 * Catching up with the station, in three stages:
 *
 * 1. The messages queued before it are sent. They may cause events, such as the host's own broadcasts.
 * 2. The backlog of that moment is delivered.
 * 3. The station confirms the acknowledgements, and the messages that the handlers have sent. A drain delivers no
 *    event then, because its handler could send another.
 */

import { BacklogMark } from "../core/backlog.js";
import type { Driver } from "./driver.js";
import type { ReadCondition } from "./receiver.js";
import { Timer } from "./timers.js";
import { TimeLimit } from "./waiting.js";

/** The stream need not reach the end that a PONG has named, so a silent station is asked again. */
const PROBE_MS = 200;

/** Return a test of whether no message that is pending now still is. */
export function flushCondition(driver: Driver): () => boolean {
  const { outbox, outcomes } = driver.run((core) => core.host);
  const open = outbox.pending.map((number) => driver.receipts.of(outcomes.find(outcomes.numbered(number))));
  return () => {
    while (open.length && open[open.length - 1]?.state !== "pending") open.pop();
    return !open.length;
  };
}

export class DrainProgress {
  isComplete = false;
  private backlog: BacklogMark | null = null;
  private confirmation: BacklogMark | null = null;
  private isFlushed: () => boolean;
  private readonly limit: TimeLimit;
  private readonly prober: Timer;

  /** `isPassive` means that the application's own loop reads the events, and goes on doing so in the last stage. */
  constructor(
    private readonly driver: Driver,
    timeout: number,
    private readonly isPassive: boolean,
  ) {
    driver.run((core) => core.reconnectIfDead());
    driver.links.resetDialTimeout();
    this.isFlushed = flushCondition(driver);
    this.limit = new TimeLimit(driver, timeout);
    this.prober = new Timer(driver.timers);
    this.keepProbing();
  }

  stop(): void {
    this.limit.cancel();
    this.prober.clear();
  }

  readonly next: ReadCondition = () => {
    const { attachment, session, host } = this.driver.core;
    if (attachment.phase === "off" || this.limit.isOver) return "end";
    if (!session) return "take";
    if (this.backlog?.session !== session) {
      this.backlog = this.confirmation = null; // positions mean nothing in another session
      if (!this.isFlushed()) return "take";
      this.backlog = new BacklogMark(host, session);
    }
    if (!this.confirmation) {
      if (!this.isAnswered(this.backlog) || !this.backlog.isAcknowledged || host.inbox.hasOlderEntries) return "take";
      if (this.isPassive && host.inbox.notices.hasUnacknowledged) return "take";
      this.isFlushed = flushCondition(this.driver);
      this.confirmation = new BacklogMark(host, session);
    }
    this.isComplete = this.isAnswered(this.confirmation) && (this.isPassive ? this.isFlushed() : !host.outbox.size);
    return this.isComplete ? "end" : "wait";
  };

  private isAnswered(mark: BacklogMark): boolean {
    if (!mark.isAnswered) this.probe();
    return mark.isAnswered;
  }

  private keepProbing(): void {
    this.prober.set(PROBE_MS, () => {
      if (this.driver.stopped || this.limit.isOver) return;
      if (this.backlog && !this.driver.core.host.inbox.buffer.length) this.probe();
      this.keepProbing();
    });
  }

  private probe(): void {
    this.driver.run((core) => core.session?.probe());
  }
}
