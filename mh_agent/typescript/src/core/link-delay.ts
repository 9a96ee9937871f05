import { SECOND } from "./settings.js";

const ALLOWANCE_MAX = 20 * SECOND;
/** A shorter gap before a small frame is no sign of a slow link, because a station's commit can take as long. */
const FRAME_GAP_MIN = SECOND / 4;

/** A connection's round-trip time, smoothed as in RFC 6298, and the pace at which a transfer advances. */
export class LinkDelay {
  roundTrip: number | null = null;
  shortest = 0;
  /** The recent time between two fragments. */
  gap = 0;
  /** The longest recent time that a small frame took while an answer waited behind it. Each PONG halves it. */
  frameGap = 0;
  private variation = 0;

  /** The time to add to every timeout. */
  get allowance(): number {
    return Math.min((this.roundTrip ?? 0) + 4 * this.variation + this.gap, ALLOWANCE_MAX);
  }

  addRoundTrip(sample: number): void {
    if (this.roundTrip === null) {
      this.roundTrip = this.shortest = sample;
      this.variation = sample / 2;
    } else {
      this.shortest = Math.min(this.shortest, sample);
      this.variation += (Math.abs(sample - this.roundTrip) - this.variation) / 4;
      this.roundTrip += (sample - this.roundTrip) / 8;
    }
    this.gap /= 2;
  }

  /** The estimate rises at once and falls slowly. */
  addGap(sample: number): void {
    this.gap = Math.max(sample, (this.gap * 7) / 8);
  }

  /** Record the wait for a small frame. It counts beyond a round trip, and up to the frame's line time. */
  addFrameGap(waited: number, lineTime: number): void {
    const sample = Math.min(waited - this.shortest, lineTime);
    if (sample >= FRAME_GAP_MIN) this.frameGap = Math.max(this.frameGap, sample);
  }
}
