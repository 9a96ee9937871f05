/**
 * Recognise the entries that a session without a resume token replays. Stored hosts that have no token return through
 * this path, and use it until their token is valid.
 *
 * An entry that is acknowledged while its position in the next session is unknown is a late acknowledgement, and is
 * saved by its id until the cursor covers it. Entries that were delivered and not acknowledged are kept in memory.
 */

import type { MessageId } from "../wire/frames.js";
import { Entry, idText } from "./entry.js";
import type { State, Table } from "./state.js";

const LATE_MAX = 4096;

export class Replay {
  private readonly saved: Table<string, MessageId>;
  private readonly late = new Map<string, Entry>();
  /** By origin, the entries from earlier sessions that have not been replayed yet, ascending. */
  private readonly expected = new Map<number, Entry[]>();

  constructor(state: State) {
    this.saved = state.table("late");
    for (const [id, [slot, n]] of this.saved.entries()) {
      const entry = new Entry(slot, n, 0);
      entry.isAcked = true;
      this.late.set(id, entry);
    }
  }

  get lateEntries(): Entry[] {
    return [...this.late.values()];
  }

  /** Start a session that may replay the late acknowledgements and `unacknowledged`. */
  open(unacknowledged: readonly Entry[]): void {
    this.expected.clear();
    for (const entry of [...this.late.values(), ...unacknowledged].sort((a, b) => a.n - b.n)) {
      const ofOrigin = this.expected.get(entry.slot) ?? [];
      ofOrigin.push(entry);
      this.expected.set(entry.slot, ofOrigin);
    }
  }

  end(): void {
    this.expected.clear();
  }

  /** Return the expected entry with this id, if any. Those below it were discarded in a gap, and are dropped. */
  recall(slot: number, n: number): Entry | undefined {
    const expected = this.expected.get(slot) ?? [];
    for (let first = expected[0]; first && first.n < n; first = expected[0]) {
      first.isUnrepeatable = true;
      this.forget(first);
      expected.shift();
    }
    return expected[0]?.n === n ? expected.shift() : undefined;
  }

  acknowledgeLate(entry: Entry): void {
    const id = idText(entry.slot, entry.n);
    this.late.set(id, entry);
    this.saved.set(id, [entry.slot, entry.n]);
    for (const oldest of this.late.values()) {
      if (this.late.size <= LATE_MAX) break;
      this.forget(oldest);
    }
  }

  forget({ slot, n }: Entry): void {
    if (this.late.size && this.late.delete(idText(slot, n))) this.saved.delete(idText(slot, n));
  }
}
