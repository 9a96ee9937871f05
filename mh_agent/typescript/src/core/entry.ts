/** The state of one message of the stream, or of a retained message, without its content. */

import { PACK_MESSAGES_MAX } from "../wire/packs.js";
import type { Presence } from "./presence-order.js";
import type { Transfer } from "./retained-pages.js";

export class Entry {
  /** The session in which it was last received, and its position there. */
  epoch = 0;
  position = 0;
  /** Its number among this process's deliveries; 0 until it is delivered. */
  delivery = 0;
  isAcked = false;
  /** Whether it is passed over without being delivered. */
  isSkipped = false;
  /** Whether it can never be replayed under its id, so that a late acknowledgement is not needed. */
  isUnrepeatable: boolean;
  /** For the host's own SUB, its sequence number. For a retained message of a wildcard, its owner's number. */
  number = 0;
  /** Set for a message in a session with a resume token. */
  fingerprint: string | null = null;
  presence: Presence | null = null;
  /** For a SUB, the retained message that came with it, in its last session or an earlier one. */
  retainedEntry: Entry | null = null;
  /** Set for a SUB to a wildcard, and for its retained messages. */
  transfer: Transfer | null = null;
  /** The number of messages in its item. */
  count = 1;
  /** For a message of a pack, the pack's fingerprint and the number of later messages. The last stands for the pack. */
  pack: string | null = null;
  behind = 0;

  constructor(
    readonly slot: number,
    readonly n: number,
    public size: number,
    readonly isRetained = false,
  ) {
    this.isUnrepeatable = isRetained;
  }

  /** Its place among the messages of its origin. */
  get rank(): number {
    return rankOf(this.n) - this.behind;
  }

  /** Return the entry for an earlier message of this pack. Cursor, token and replay never see it. */
  part(behind: number): Entry {
    const part = new Entry(this.slot, this.n, 0);
    part.epoch = this.epoch;
    part.position = this.position;
    part.count = this.count;
    part.pack = this.pack;
    part.behind = behind;
    part.isUnrepeatable = true;
    return part;
  }

  /** Whether it has been delivered, or needs no delivery. */
  get isPassed(): boolean {
    return this.isAcked || this.delivery > 0;
  }

  /** Whether it is acknowledged, together with any retained message that came with it in this session. */
  get isSettled(): boolean {
    const retained = this.retainedEntry;
    return this.isAcked && (!retained || retained.isAcked || retained.epoch !== this.epoch);
  }
}

/** Return the rank of the last message of entry `n`. */
export function rankOf(n: number): number {
  return n * PACK_MESSAGES_MAX;
}

export function idText(slot: number, n: number): string {
  return `${slot}/${n}`;
}
