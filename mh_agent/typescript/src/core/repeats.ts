/**
 * Drop a message that comes a second time because the station with its only copy was lost.
 *
 * Its sender resends it, and the remaining stations take it for a new one. A host with a resume token therefore
 * remembers each acknowledged message until every station has it. One that a session's station lacks is an orphan.
 */

import { crc32, encodeText } from "../wire/bytes.js";
import type { Item, MessageId, Vector } from "../wire/frames.js";
import type { Entry } from "./entry.js";
import type { State, Table } from "./state.js";

const UNSTABLE_MAX = 1000;

/** Return the text that a message and its resend have in common. */
export function fingerprintOf(item: Item): string {
  return `${item.incarnation32}/${item.number}/${crc32(item.body, crc32(encodeText(item.topic)))}/${item.sender}`;
}

/** Return the part of a fingerprint that a placeholder shares with its message. */
export function withoutChecksum(fingerprint: string): string {
  return fingerprint.replace(/^(\d+\/\d+)\/\d+/, "$1");
}

export class Repeats {
  private readonly unstable: Table<string, MessageId>;
  private orphans = new Map<string, MessageId>();

  constructor(state: State) {
    this.unstable = state.table("unstable");
  }

  /** Start a session at a station that has delivered `past`. */
  open(past: Vector, unacknowledged: readonly Entry[]): void {
    const known = [...this.orphans, ...this.unstable.entries()];
    for (const { fingerprint, slot, n } of unacknowledged) if (fingerprint) known.push([fingerprint, [slot, n]]);
    this.orphans = new Map(known.filter(([, [slot, n]]) => n > (past[slot] ?? 0)));
  }

  isOrphan(fingerprint: string): boolean {
    return this.orphans.has(fingerprint);
  }

  acknowledged({ fingerprint, slot, n }: Entry): void {
    if (!fingerprint) return;
    this.unstable.set(fingerprint, [slot, n]);
    this.unstable.limit(UNSTABLE_MAX);
  }

  /** Forget the messages that every station has. */
  forget(stable: Vector): void {
    for (const [fingerprint, [slot, n]] of this.unstable.entries()) {
      if (n <= (stable[slot] ?? 0)) this.unstable.delete(fingerprint, { isLazy: true });
    }
  }
}
