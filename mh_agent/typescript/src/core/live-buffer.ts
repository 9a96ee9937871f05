/** Incoming live messages, which wait for their turn in the stream but not beyond their deadline. */

import type { LiveMsg } from "../wire/frames.js";
import type { Context } from "./context.js";
import { DRIFT, NEVER, SECOND } from "./settings.js";

const BUCKET = 30 * SECOND;

/**
 * Estimate how long a frame was held up. Its delay is the host's clock at its arrival minus the station's at its
 * departure. Its age is the excess over the smallest delay in the last 30 to 60 s of traffic.
 */
class LiveAge {
  private bucketStart = 0;
  private current = NEVER;
  private previous = NEVER;

  get baseDelay(): number {
    return Math.min(this.current, this.previous);
  }

  observe(now: number, at: number): number {
    if (this.current === NEVER) {
      this.bucketStart = now;
    } else if (now - this.bucketStart >= BUCKET) {
      this.previous = this.current + (now - this.bucketStart) / DRIFT;
      this.bucketStart = now;
      this.current = NEVER;
    }
    this.current = Math.min(this.current, now - at);
    return now - at - this.baseDelay;
  }
}

interface Waiting {
  frame: LiveMsg;
  /** It is next once this many entries and notices have been taken. */
  entries: number;
  notices: number;
  deadline: number;
}

export class LiveBuffer {
  given = 0;
  expired = 0;
  private queue: Waiting[] = [];
  private bytes = 0;
  private age = new LiveAge();

  constructor(private readonly context: Context) {}

  /** Start a session. `reading` is the station's clock, or 0. */
  open(reading: number): void {
    this.age = new LiveAge();
    if (reading) this.age.observe(this.context.now, reading);
  }

  clear(): void {
    this.queue = [];
    this.bytes = 0;
  }

  /** Queue a message behind this many entries and notices. Return the time for which it was held up on its way. */
  put(frame: LiveMsg, entries: number, notices: number): number {
    const { now, settings } = this.context;
    const age = this.age.observe(now, frame.at);
    this.bytes += frame.body.length;
    for (let first = this.queue[0]; first; first = this.queue[0]) {
      const isFull = this.queue.length >= settings.liveInHand || this.bytes > settings.liveInHandBytes;
      if (!isFull && first.deadline >= now) break;
      this.remove(first);
      this.expired++;
    }
    this.queue.push({ frame, entries, notices, deadline: now - age + frame.left });
    return age;
  }

  take(entries: number, notices: number): { frame: LiveMsg; deadline: number } | null {
    for (
      let first = this.queue[0];
      first && first.entries <= entries && first.notices <= notices;
      first = this.queue[0]
    ) {
      this.remove(first);
      // Later frames may have lowered the base delay, and so shown that the message was already old.
      const deadline = Math.min(first.deadline, first.frame.at + first.frame.left + this.age.baseDelay);
      if (this.context.now <= deadline) {
        this.given++;
        return { frame: first.frame, deadline };
      }
      this.expired++;
    }
    return null;
  }

  private remove(first: Waiting): void {
    this.queue.shift();
    this.bytes -= first.frame.body.length;
  }
}
