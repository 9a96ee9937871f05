/**
 * Recognise a host that only sends at a fixed interval, such as a tracker that publishes its position every 10 s.
 *
 * The next periodic message will test the link, so the pings before it can wait. Any other message may be a request,
 * and a host that has asked for or received something must notice a dead station within seconds.
 */

/** An interval counts as fixed if it differs from the previous one by at most this fraction of itself. */
const TOLERANCE = 8;

export class PeriodicSends {
  /** The time at which the next periodic message is overdue; 0 if none is expected. */
  overdueAt = 0;
  private sentAt = 0;
  private interval = 0;
  private pausedUntil = 0;

  /** No message counts as periodic within `pause` after any other traffic. */
  constructor(private readonly pause: number) {}

  /** Record a durable message of this host. The messages of one tick count as one. */
  sent(now: number): void {
    const interval = now - this.sentAt;
    if (!interval) return;
    const slack = Math.floor(interval / TOLERANCE);
    if (Math.abs(interval - this.interval) > slack) this.interrupt(now);
    else if (now >= this.pausedUntil) this.overdueAt = now + interval + slack;
    this.sentAt = now;
    this.interval = interval;
  }

  /** Record other traffic, which lasts until this time. */
  interrupt(until: number): void {
    this.overdueAt = 0;
    this.pausedUntil = Math.max(this.pausedUntil, until + this.pause);
  }
}
