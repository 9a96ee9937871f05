/** The position up to which the application has acknowledged the last session, and the same as message ids. */

import type { MessageId } from "../wire/frames.js";
import type { Entry } from "./entry.js";
import type { State } from "./state.js";

export class Cursor {
  /** The epoch of the last session. Positions mean nothing in another one. */
  epoch: number;
  /** The last position received. */
  received: number;
  /** Set from a HELLO until the next WELCOME, because a station may resume from any cursor that it was sent. */
  isFrozen = false;
  /** The session's entries after the cursor, in order of position. */
  ahead: Entry[] = [];
  /** The number of messages in them. */
  messagesAhead = 0;
  /** The messages that the cursor has passed since the last ACK, PING or HELLO. */
  unreported = { messages: 0, bytes: 0 };
  /** By slot, the n up to which nothing is pending. Empty until a station has reported the starting point. */
  readonly seen: Map<number, number>;

  constructor(state: State) {
    const stored = state.cell("cursor", () => ({ epoch: this.epoch, position: this.position, seen: this.seenPairs }));
    this.epoch = stored?.epoch ?? 0;
    this.received = stored?.position ?? 0;
    this.seen = new Map(stored?.seen);
  }

  get position(): number {
    return this.ahead[0] ? this.ahead[0].position - 1 : this.received;
  }

  get seenPairs(): MessageId[] {
    return [...this.seen].sort((a, b) => a[0] - b[0]);
  }

  open(epoch: number, at: number): void {
    this.epoch = epoch;
    this.received = at;
    this.isFrozen = false;
    this.ahead = [];
    this.messagesAhead = 0;
    this.report();
  }

  add(entry: Entry): void {
    this.ahead.push(entry);
    this.messagesAhead += entry.count;
  }

  /** Return the position for a frame. */
  report(): number {
    this.unreported = { messages: 0, bytes: 0 };
    return this.position;
  }

  /** Move past the acknowledged entries, and return them. */
  advance(): Entry[] {
    const passed = [];
    for (let first = this.ahead[0]; first?.isSettled && !this.isFrozen; first = this.ahead[0]) {
      this.ahead.shift();
      this.messagesAhead -= first.count;
      this.unreported.messages += first.count;
      this.unreported.bytes += first.size;
      if (this.seen.size) this.raiseSeen([[first.slot, first.n]]);
      passed.push(first);
    }
    return passed;
  }

  raiseSeen(passed: readonly MessageId[]): void {
    for (const [slot, n] of passed) this.seen.set(slot, Math.max(n, this.seen.get(slot) ?? 0));
  }
}
