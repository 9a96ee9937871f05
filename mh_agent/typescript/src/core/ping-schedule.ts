/**
 * The time of the next PING: every few seconds while something is unacknowledged and once after traffic, otherwise at
 * the idle interval. A host with a resume token keeps pinging for a while after traffic, because it can fail over.
 *
 * A lone exchange, a few messages after a quiet period, causes no PING, which would keep a phone's radio awake.
 */

import type { Context } from "./context.js";
import { IdlePing } from "./idle-ping.js";
import { PeriodicSends } from "./periodic-sends.js";
import { NEVER, SECOND } from "./settings.js";

const ACTIVE_PERIOD = 30 * SECOND;
const LONE_EXCHANGE = 3 * SECOND;

export class PingSchedule {
  readonly idle: IdlePing;
  private readonly periodicSends = new PeriodicSends(ACTIVE_PERIOD);
  private dueAt = NEVER;
  private isActive = false;
  private trafficAt = -NEVER;
  private exchangeAt = -NEVER;
  private expectsUntil = 0;

  constructor(
    private readonly context: Context,
    private readonly hasToken: () => boolean,
  ) {
    this.idle = new IdlePing(context.settings.pingIdle);
  }

  get at(): number {
    return this.dueAt;
  }

  /** The time of the next PING while no message is unconfirmed. A periodic message may replace it. */
  whenConfirmed(lastPingAt: number): number {
    return this.postponed(this.periodicSends.overdueAt, lastPingAt);
  }

  open(): void {
    this.isActive = false;
    this.postpone();
    this.recordTraffic();
  }

  limitIdle(limit: number): void {
    this.idle.limit(limit);
    this.dueAt = Math.min(this.dueAt, this.context.now + this.idle.interval);
  }

  recordTraffic(): void {
    this.periodicSends.interrupt(this.context.now);
    this.prolong();
  }

  recordReceived(): void {
    this.periodicSends.interrupt(this.context.now);
    this.recordMessage();
  }

  recordSent(): void {
    if (this.hasToken()) this.periodicSends.sent(this.context.now);
    this.recordMessage();
  }

  /** Record an acknowledgement in either direction. It prolongs traffic, but starts none. */
  recordAnswer(): void {
    if (!this.isQuiet) this.prolong();
  }

  expectMessages(duration: number): void {
    this.expectsUntil = Math.max(this.expectsUntil, this.context.now + duration);
    this.periodicSends.interrupt(this.expectsUntil);
    this.activate();
  }

  pinged(hasUnacknowledged: boolean): void {
    this.isActive = hasUnacknowledged || (this.hasToken() && !this.isQuiet) || this.context.now < this.expectsUntil;
    this.postpone();
  }

  /** Restart the interval without a PING. */
  skip(lastPingAt: number): void {
    const { now } = this.context;
    if (now >= this.expectsUntil) this.dueAt = this.postponed(now + this.activeInterval, lastPingAt);
  }

  /** Set the next PING one interval from now. */
  postpone(): void {
    this.dueAt = this.context.now + Math.min(this.isActive ? this.activeInterval : NEVER, this.idle.interval);
  }

  /** One PING still leaves per active period, because only a PONG has the station's clock and `safe`. */
  private postponed(until: number, lastPingAt: number): number {
    const latest = lastPingAt + Math.min(ACTIVE_PERIOD, this.idle.interval);
    return Math.max(this.dueAt, Math.min(until, latest));
  }

  /** Count a durable message as traffic, unless it belongs to a lone exchange. */
  private recordMessage(): void {
    const { now } = this.context;
    if (this.isQuiet) {
      if (now >= this.exchangeAt + ACTIVE_PERIOD) this.exchangeAt = now;
      if (now <= this.exchangeAt + LONE_EXCHANGE) return;
    }
    this.prolong();
  }

  private prolong(): void {
    this.trafficAt = this.context.now;
    this.activate();
  }

  private activate(): void {
    this.isActive = true;
    this.dueAt = Math.min(this.dueAt, this.context.now + this.activeInterval);
  }

  private get activeInterval(): number {
    return (this.hasToken() ? 3 : 5) * SECOND;
  }

  private get isQuiet(): boolean {
    return this.context.now >= this.trafficAt + ACTIVE_PERIOD;
  }
}
