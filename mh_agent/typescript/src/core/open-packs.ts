/**
 * The packs of which the application has been given only some messages.
 *
 * Cursor, resume token and late acknowledgements pass a pack with its last message, so a station replays the whole pack
 * until then. The agent recognises it by its fingerprint, because a resent pack has another id, and continues behind
 * the messages that this process has delivered or that an earlier one has acknowledged.
 */

import type { Item } from "../wire/frames.js";
import type { Entry } from "./entry.js";
import { fingerprintOf, withoutChecksum } from "./repeats.js";
import { raise } from "./resume-token.js";
import type { State, Table } from "./state.js";

/** Only the packs that never come again accumulate. */
const OPEN_MAX = 1000;

export class OpenPacks {
  /** By slot, the rank of the last message that this process has acknowledged within a pack. */
  readonly ackedRanks: number[] = [];
  /** By fingerprint, the number of messages that are acknowledged, and of those that need no delivery. */
  private readonly acked: Table<string, number>;
  private readonly given: Map<string, number>;

  constructor(state: State) {
    this.acked = state.table("packs");
    this.given = new Map(this.acked.entries());
  }

  /** Return a pack's fingerprint. It implies the count, because a body is valid for only one. */
  identify(pack: Item): string {
    const fingerprint = fingerprintOf(pack);
    if (!pack.isPlaceholder) return fingerprint;
    const key = withoutChecksum(fingerprint);
    return [...this.given.keys()].find((known) => withoutChecksum(known) === key) ?? fingerprint;
  }

  givenOf({ pack }: Entry): number {
    return (pack && this.given.get(pack)) || 0;
  }

  ackedOf({ pack }: Entry): number {
    return (pack && this.acked.get(pack)) || 0;
  }

  delivered({ pack, count, behind }: Entry): void {
    if (pack && behind) this.given.set(pack, count - behind);
  }

  acknowledged(entry: Entry): void {
    const { pack, count, behind } = entry;
    if (!pack) return;
    if (behind) {
      this.acked.set(pack, count - behind);
      raise(this.ackedRanks, entry.slot, entry.rank);
    }
    const closed = behind ? this.acked.size > OPEN_MAX && this.acked.firstKey : pack;
    if (!closed) return;
    this.acked.delete(closed);
    this.given.delete(closed);
  }
}
