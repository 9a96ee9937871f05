/** Congestion control for live messages, which have no window. The buffers on the way can hold minutes of them. */

import { SECOND } from "./settings.js";

const PROBE_INTERVAL = SECOND;
const QUEUE_DELAY_MAX = SECOND;
/** Traffic that is too little to start a probe or a pause: under a second of line time at 10 kbit/s. */
const NEGLIGIBLE_BYTES = 1024;

/** A wait until the link's queues have emptied, which the answer to a later PING shows. */
export class PingBarrier {
  private pongsLeft = 0;

  get isPending(): boolean {
    return this.pongsLeft > 0;
  }

  /** The answer to an outstanding PING does not count, because that was sent too early. */
  start(isPingOutstanding: boolean): void {
    this.pongsLeft = isPingOutstanding ? 2 : 1;
  }

  /** Count a PONG. Return whether it passes the barrier. */
  ponged(): boolean {
    return this.isPending && --this.pongsLeft === 0;
  }
}

/** A PING goes among outgoing live messages every second. While its answer is late, further ones are dropped. */
export class LiveUplink {
  readonly barrier = new PingBarrier();
  /** The live traffic since the last PING. */
  bytes = 0;
  private waitingSince: number | null = null;

  constructor(private pingedAt: number) {}

  isProbeDue(now: number): boolean {
    return this.bytes >= NEGLIGIBLE_BYTES && now - this.pingedAt >= PROBE_INTERVAL;
  }

  pinged(now: number): void {
    this.pingedAt = this.waitingSince = now;
    this.bytes = 0;
  }

  /** Restart the measurement, because a download explains why the answer is late. */
  downloadAdvanced(now: number): void {
    if (this.waitingSince !== null) this.waitingSince = now;
  }

  ponged(now: number, shortestRoundTrip: number): void {
    if (!this.barrier.ponged() && this.isCongested(now, shortestRoundTrip)) this.barrier.start(false);
    this.waitingSince = null;
  }

  isCongested(now: number, shortestRoundTrip: number): boolean {
    const isLate = this.waitingSince !== null && now - this.waitingSince > shortestRoundTrip + QUEUE_DELAY_MAX;
    return this.barrier.isPending || (isLate && this.bytes >= NEGLIGIBLE_BYTES);
  }
}
