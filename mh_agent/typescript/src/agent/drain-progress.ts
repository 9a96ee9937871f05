/**
 * Catching up with the station, in three stages:
 *
 * 1. The messages queued before it are sent. They may cause events, such as the host's own broadcasts.
 * 2. The backlog of that moment is delivered and acknowledged. The drain goes on yielding while it waits for that.
 * 3. The station confirms the acknowledgements, and the messages that the handlers have sent. A drain delivers no
 *    event then, because its handler could send another.
 */

import { BacklogMark } from "../core/backlog.js";
import type { Driver } from "./driver.js";
import type { ReadCondition } from "./receiver.js";
import { missing } from "./reminders.js";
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
  /** The number up to which all events must be acknowledged. Those of an earlier run are below 0. */
  private awaited = 0;
  /** Whether the cursor has passed the backlog. It also passes parked events, which are unfinished. */
  private isPassed = false;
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
    driver.renewal.hurry();
    this.isFlushed = flushCondition(driver);
    this.limit = new TimeLimit(driver, timeout);
    this.prober = new Timer(driver.timers);
    this.keepProbing();
  }

  stop(): void {
    this.limit.cancel();
    this.prober.clear();
  }

  /** The number of acknowledgements that an unfinished drain lacks. */
  get missing(): number {
    return this.isComplete || this.confirmation ? 0 : this.driver.core.acknowledgements.held;
  }

  /** What the drain has waited for, or null if it is complete. */
  get problem(): string | null {
    if (this.isComplete) return null;
    const { session, attachment } = this.driver.core;
    let awaited = this.confirmation ? "the station's confirmation" : "the backlog";
    if (!this.isFlushed()) awaited = "queued messages to be sent";
    const problem = this.driver.renewal.problem ?? attachment.problem;
    if (!session) awaited = `a station${problem ? ` (${problem})` : ""}`;
    return `the drain has ended while it waited for ${this.missing ? missing(this.missing) : awaited}`;
  }

  readonly next: ReadCondition = () => {
    const { acknowledgements, attachment, session, host } = this.driver.core;
    if (attachment.phase === "off" || this.limit.isOver) return "end";
    if (!session) return "take";
    if (this.backlog?.session !== session) {
      this.backlog = this.confirmation = null; // positions mean nothing in another session
      this.isPassed = false;
      if (!this.isFlushed()) return "take";
      this.backlog = new BacklogMark(host, session);
    }
    if (!this.confirmation) {
      if (!this.isPassed) {
        if (!this.isAnswered(this.backlog) || !this.backlog.isAcknowledged || host.inbox.hasOlderEntries) return "take";
        this.isPassed = true;
        this.awaited = acknowledgements.newest; // later events would keep a pool's drain from ever ending
      }
      if (!acknowledgements.isFinishedThrough(this.awaited)) return "take";
      this.isFlushed = flushCondition(this.driver);
      this.confirmation = new BacklogMark(host, session, session.isConfirmed);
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
      if (this.backlog && !this.isPassed && !this.driver.core.host.inbox.buffer.length) this.probe();
      this.keepProbing();
    });
  }

  private probe(): void {
    this.driver.run((core) => core.session?.askForBacklog());
  }
}
