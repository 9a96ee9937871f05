/**
 * The WebSockets that are connecting to one address, on a platform that connects them one at a time (RFC 6455, 4.1).
 *
 * Elsewhere the agent dials again and leaves the earlier socket running, in case the link is only slow. In a browser,
 * a socket that was lost in a gap would block all later ones. It is therefore given up once another waits behind it.
 * The timeout grows each time, so that a slow link gets through, and then follows what that link has needed.
 */

import { Timer, type Timers } from "./timers.js";

const TIMEOUT_MS = 4000;
const GROWTH = 3;
/** Just below the core's limit for a handshake. */
const TIMEOUT_MS_MAX = 39_000;
/** Long enough for the timeout to grow to its maximum, so that repeated drains cannot starve a slow link. */
const RESET_INTERVAL_MS = 60_000;

interface Dial {
  started: number;
  giveUp(): void;
}

export class DialQueue {
  private dials: Dial[] = [];
  /** The time since which the first dial has had its turn. */
  private since = 0;
  private timeout = TIMEOUT_MS;
  private resetAt = -RESET_INTERVAL_MS;
  private readonly timer: Timer;

  constructor(timers: Timers) {
    this.timer = new Timer(timers);
  }

  /** Add a new socket. Return the function to call when it has stopped connecting, which `giveUp` must cause. */
  join(giveUp: () => void): (isAccepted: boolean) => void {
    const dial = { started: performance.now(), giveUp };
    if (this.dials.push(dial) === 1) this.since = dial.started;
    this.watch();
    return (isAccepted) => {
      if (this.dials[0] === dial) {
        if (isAccepted) this.setDialTimeout(2 * (performance.now() - this.since));
        this.since = performance.now();
      }
      this.dials = this.dials.filter((one) => one !== dial);
      this.watch();
    };
  }

  /** Return to the shortest timeout, because a drain has begun and a push cannot wait for a socket that hangs. */
  resetDialTimeout(): void {
    if (this.timeout === TIMEOUT_MS || performance.now() < this.resetAt + RESET_INTERVAL_MS) return;
    this.resetAt = performance.now();
    this.timeout = TIMEOUT_MS;
    this.watch();
  }

  private setDialTimeout(milliseconds: number): void {
    this.timeout = Math.min(Math.max(TIMEOUT_MS, milliseconds), TIMEOUT_MS_MAX);
  }

  private watch(): void {
    if (this.dials.length < 2) this.timer.clear();
    else this.timer.set(this.since + this.timeout - performance.now(), () => this.unblock());
  }

  /** Give up the first dial, and any that has waited so long that the core would end it before its own timeout. */
  private unblock(): void {
    this.setDialTimeout(GROWTH * this.timeout);
    const stale = this.dials.filter((dial, at) => at === 0 || performance.now() - dial.started > TIMEOUT_MS);
    for (const dial of stale.reverse()) dial.giveUp();
  }
}
