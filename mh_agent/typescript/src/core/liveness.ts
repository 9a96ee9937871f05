/**
 * The timeouts of a session, which ends when a PING, DATA or LEAVE stays unanswered.
 *
 * An answer can be queued behind minutes of data, so time in which the link makes progress does not count. A fragment
 * restarts the timeouts. A small frame extends them only by its line time: it must not hide a dead uplink.
 *
 * A host with a resume token can continue elsewhere, so it gives up on a silent station sooner, and pings early when
 * DATA is unanswered. A station that answers that PING has the whole timeout, because it may await a second copy.
 */

import type { Wait } from "../wire/frames.js";
import type { Context } from "./context.js";
import { LinkDelay } from "./link-delay.js";
import { Patience } from "./patience.js";
import { PingSchedule } from "./ping-schedule.js";
import { BACKOFF_MAX, NEVER, SECOND } from "./settings.js";

const ANSWER_TIMEOUT = 10 * SECOND;
const FAILOVER_TIMEOUT = 3 * SECOND;
const STALL_NOTICE = 3 * SECOND;
const WAIT_GRACE = 15 * SECOND;
/** A quarter of 10 kbit/s. */
const SLOWEST_BYTES_PER_SECOND = 300;

/** A time that is added to the timeouts after one has interrupted a transfer, which would otherwise restart for ever. */
class Backoff {
  extra = 0;
  /** Whether a fragment has passed since the last PONG. */
  isTransferring = false;
  /** Whether the session has had no PONG yet, and whether an earlier one has timed out like that. */
  isNew = false;
  private hasNewFailed = false;

  ponged(): void {
    this.isTransferring = this.isNew = this.hasNewFailed = false;
  }

  /** A session that fails before its first PONG suggests a slow link. With a token, only the second one does. */
  timedOut(hasToken: boolean): void {
    const blamesLink = this.isNew && (this.hasNewFailed || !hasToken);
    this.hasNewFailed ||= this.isNew;
    if (this.isTransferring || blamesLink)
      this.extra = Math.min(Math.max(2 * this.extra, 3 * ANSWER_TIMEOUT), BACKOFF_MAX);
  }
}

export class Liveness {
  readonly pings: PingSchedule;
  readonly patience: Patience;
  delay = new LinkDelay();
  waiting: Wait | null = null;
  waitUntil = 0;
  /** The arrival of the last frame. */
  receivedAt = 0;
  /** The time of the oldest unanswered PING, or of the last one. A second is outstanding only after a freeze. */
  askedAt = 0;
  /** The end of the last freeze. */
  restartedAt = 0;
  /** The start of each timeout, which progress moves forward; NEVER if no answer is outstanding. */
  private since = { ping: NEVER, data: NEVER, leave: NEVER };
  private lastPing: { at: number; timeout: number | undefined } = { at: 0, timeout: undefined };
  /** The time since which the station has confirmed none of the outstanding DATA. */
  private uplinkSince = NEVER;
  private hasPongSinceProgress = false;
  private readonly backoff = new Backoff();

  constructor(
    private readonly context: Context,
    private readonly hasToken: () => boolean,
  ) {
    this.pings = new PingSchedule(context, hasToken);
    this.patience = new Patience(context);
  }

  newConnection(): void {
    this.stopWaiting();
    this.delay = new LinkDelay();
  }

  open(): void {
    this.stopWaiting();
    this.since = { ping: NEVER, data: NEVER, leave: NEVER };
    this.uplinkSince = NEVER;
    this.backoff.isTransferring = false;
    this.backoff.isNew = true;
    this.receivedAt = this.context.now;
    this.pings.open();
  }

  /** Suspend the timeouts. */
  wait(frame: Wait): void {
    this.waiting = frame;
    this.receivedAt = this.context.now;
    this.waitUntil = this.context.now + (frame.remaining || WAIT_GRACE) + this.delay.allowance;
  }

  stopWaiting(): void {
    this.waiting = null;
    this.waitUntil = 0;
  }

  /** Restart the DATA timeout, or stop it if nothing is outstanding. That can postpone the next PING. */
  progress(isOutstanding: boolean): void {
    this.since.data = this.uplinkSince = isOutstanding ? this.context.now : NEVER;
    this.hasPongSinceProgress = false;
    const { isNew, isTransferring, extra } = this.backoff;
    if (!(isNew || isTransferring || extra || this.awaitsPong)) this.pings.skip(this.lastPing.at);
  }

  /** Restart the timeouts, because a fragment has arrived. Its gap is measured only if the link was not idle. */
  fragmentPassed(direction: "up" | "down", continuesFrame = false): void {
    const { now } = this.context;
    if (continuesFrame) this.delay.addGap(now - this.receivedAt);
    else if (this.silentSince !== NEVER) this.delay.addGap(this.waited);
    this.backoff.isTransferring = true;
    if (direction === "up" && this.uplinkSince !== NEVER) this.uplinkSince = now;
    this.extend(NEVER);
    this.pings.recordTraffic();
  }

  /** Extend the timeouts by the time for which this many bytes may have occupied the downlink. */
  received(bytes: number): void {
    const lineTime = (bytes * SECOND) / SLOWEST_BYTES_PER_SECOND;
    // A backlog of small messages has no fragments. Its slow link would count as fast, and not survive a stall of 3 s.
    if (this.silentSince !== NEVER) this.delay.addFrameGap(this.waited, lineTime);
    this.extend(lineTime);
  }

  /** Restart the timeouts of PING and LEAVE, which may be queued behind more DATA. */
  dataAnswered(): void {
    this.patience.answered(this.since.data, this.delay.shortest);
    this.extend(NEVER, ["ping", "leave"]);
    this.pings.recordAnswer();
  }

  leaving(): void {
    this.since.leave = this.context.now;
  }

  pinged(hasUnacknowledged: boolean, timeout?: number): void {
    const { now } = this.context;
    if (!this.awaitsPong) this.askedAt = now;
    this.since.ping = now;
    this.lastPing = { at: now, timeout };
    this.pings.pinged(hasUnacknowledged);
  }

  /** The round trip is measured unless the PING or its answer was queued behind data. */
  ponged(): void {
    this.patience.answered(this.since.ping, this.delay.shortest);
    const roundTrip = this.context.now - this.lastPing.at;
    const isClean = this.since.ping === this.lastPing.at;
    const isPrompt = this.hasToken() && !this.backoff.isTransferring && roundTrip < this.silenceTimeout / 3;
    if (isClean) this.delay.addRoundTrip(roundTrip);
    if (isClean || isPrompt) this.backoff.extra = 0;
    this.delay.frameGap /= 2;
    this.backoff.ponged();
    this.hasPongSinceProgress = true;
    this.since.ping = NEVER;
    this.pings.idle.answered(this.context.now);
  }

  /** Restart the timeouts: the process was frozen, so the elapsed time is no evidence about the link. */
  restart(): void {
    this.progress(this.since.data !== NEVER);
    this.extend(NEVER);
    this.receivedAt = this.restartedAt = this.context.now;
    this.backoff.ponged();
    this.backoff.extra = 0;
  }

  /** Return why the session has timed out, or null. */
  checkTimeouts(): "no answer" | "no progress" | null {
    const { now } = this.context;
    if (now < this.overAt) return null;
    const answersPings = !(this.isProbing && this.awaitsPong) && now < this.pingBy + this.slack;
    this.backoff.timedOut(this.hasToken());
    this.patience.timedOut(this.silentSince);
    return answersPings && this.since.data <= this.since.leave ? "no progress" : "no answer";
  }

  /** Whether a fragment has passed since the last PONG. */
  get isTransferring(): boolean {
    return this.backoff.isTransferring;
  }

  /** Whether the session has had no PONG yet. */
  get isNew(): boolean {
    return this.backoff.isNew;
  }

  get awaitsPong(): boolean {
    return this.since.ping !== NEVER;
  }

  /** The time for which the connection had been idle before the first unanswered frame, or before now. */
  get idleTime(): number {
    return Math.max(0, Math.min(this.silentSince, this.context.now) - this.receivedAt);
  }

  get nextPing(): number {
    if (this.awaitsPong) return NEVER;
    if (this.since.data === NEVER) return this.pings.whenConfirmed(this.lastPing.at);
    return Math.min(this.pings.at, this.isProbing ? this.since.data + this.silenceTimeout / 3 : NEVER);
  }

  /** The time at which an answer is late enough to be reported in the status. */
  get stalledAt(): number {
    const late = Math.min(this.silentSince + STALL_NOTICE, this.uplinkSince + ANSWER_TIMEOUT);
    return Math.max(late + this.delay.allowance, this.waitUntil);
  }

  get overAt(): number {
    const { ping, data, leave } = this.since;
    let answerBy = Math.min(Math.min(data, leave) + ANSWER_TIMEOUT, this.pingBy);
    if (this.isProbing && this.awaitsPong) {
      // A PING that left late, because the process was not running, still gets time for its answer.
      answerBy = Math.min(answerBy, Math.max(data + this.silenceTimeout, ping + this.silenceTimeout / 2));
    }
    return Math.max(answerBy + this.slack, this.waitUntil);
  }

  private get slack(): number {
    return this.delay.allowance + Math.max(this.backoff.extra, this.patience.extra(this.silentSince));
  }

  /** The time for which an answer has been outstanding without any frame. */
  private get waited(): number {
    return this.context.now - Math.max(this.silentSince, this.receivedAt);
  }

  /** The time for which a station may answer nothing at all. A narrow link needs many round trips for one fragment. */
  private get silenceTimeout(): number {
    const withToken = FAILOVER_TIMEOUT + 16 * this.delay.shortest + 8 * Math.max(this.delay.gap, this.delay.frameGap);
    return Math.min(ANSWER_TIMEOUT, this.hasToken() ? withToken : NEVER);
  }

  /** Whether outstanding DATA has the shorter timeout, because no PONG has shown that the station is alive. */
  private get isProbing(): boolean {
    return this.since.data !== NEVER && !this.hasPongSinceProgress && this.silenceTimeout < ANSWER_TIMEOUT;
  }

  private get pingBy(): number {
    return this.since.ping + (this.lastPing.timeout ?? this.silenceTimeout);
  }

  private get silentSince(): number {
    return Math.min(this.since.ping, this.since.data, this.since.leave);
  }

  private extend(by: number, timeouts: readonly ("ping" | "data" | "leave")[] = ["ping", "data", "leave"]): void {
    for (const name of timeouts) {
      if (this.since[name] !== NEVER) this.since[name] = Math.min(this.since[name] + by, this.context.now);
    }
  }
}
