/**
 * The WebSockets that are connecting to one address, on a platform that connects them one at a time (RFC 6455, 4.1).
 *
 * Elsewhere the agent dials again and leaves the earlier socket running, in case the link is only slow. In a browser,
 * a socket that was lost in a gap would block all later ones. It is therefore given up once another waits behind it.
 * The patience grows each time, so that a slow link gets through, and then follows what that link has needed.
 */

import { Timer, type Timers } from "./timers.js";

const PATIENCE_MS = 4000;
const GROWTH = 3;
/** Just below the core's limit for a handshake. */
const PATIENCE_MS_MAX = 39_000;
/** Long enough for the patience to grow to its maximum, so that repeated drains cannot starve a slow link. */
const HURRY_INTERVAL_MS = 60_000;

interface Dial {
  started: number;
  giveUp(): void;
}

export class DialQueue {
  private dials: Dial[] = [];
  /** The time since which the first dial has had its turn. */
  private since = 0;
  private patience = PATIENCE_MS;
  private hurriedAt = -HURRY_INTERVAL_MS;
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
        if (isAccepted) this.setPatience(2 * (performance.now() - this.since));
        this.since = performance.now();
      }
      this.dials = this.dials.filter((one) => one !== dial);
      this.watch();
    };
  }

  /** Return to the shortest patience, because a drain has begun and a push cannot wait for a socket that hangs. */
  hurry(): void {
    if (this.patience === PATIENCE_MS || performance.now() < this.hurriedAt + HURRY_INTERVAL_MS) return;
    this.hurriedAt = performance.now();
    this.patience = PATIENCE_MS;
    this.watch();
  }

  private setPatience(milliseconds: number): void {
    this.patience = Math.min(Math.max(PATIENCE_MS, milliseconds), PATIENCE_MS_MAX);
  }

  private watch(): void {
    if (this.dials.length < 2) this.timer.clear();
    else this.timer.set(this.since + this.patience - performance.now(), () => this.unblock());
  }

  /** Those that have waited for long go too, because the core would end them before they had had their time. */
  private unblock(): void {
    this.setPatience(GROWTH * this.patience);
    const stale = this.dials.filter((dial, at) => at === 0 || performance.now() - dial.started > PATIENCE_MS);
    for (const dial of stale.reverse()) dial.giveUp();
  }
}
