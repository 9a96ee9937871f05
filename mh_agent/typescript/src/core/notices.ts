/**
 * Events that are not entries of the stream. Each is repeated after a restart until it is acknowledged.
 *
 * A station repeats the end of a subscription until it knows that the host has it, so the host remembers the end until
 * no WELCOME lists it. The id (0, 0) stands for all subscriptions, and counts once in each session that reports it.
 */

import type { EndedSubscription, MessageId } from "../wire/frames.js";
import { idText } from "./entry.js";
import type { State, Table } from "./state.js";

const ALL = idText(0, 0);

export interface Notice {
  type: "discontinuity" | "state-lost" | "ended";
  /** For `ended`, the id of the SUB and its topic. Otherwise empty. */
  sub: string;
  topic: string;
  /** Whether an earlier process may have delivered it. */
  isInherited: boolean;
  /** It is next once this many entries have left the buffer. */
  after: number;
  /** As in `Entry`. */
  delivery: number;
}

export class Notices {
  taken = 0;
  waiting: Notice[] = [];
  private delivered: Notice[] = [];
  /** By SUB, the topic of an ended subscription, or null once the application has acknowledged the end. */
  private readonly ended: Table<string, string | null>;
  private allEndedIn = 0;
  /** By topic, the id of the last SUB that was delivered. */
  private readonly subscribed = new Map<string, MessageId>();

  /** `entriesSoFar` returns the number of entries that have entered the buffer. */
  constructor(
    state: State,
    private readonly entriesSoFar: () => number,
  ) {
    const general = ["state-lost", "discontinuity"] as const;
    const stored = state.cell("notices", () =>
      general.filter((type) => this.outstanding.some((one) => one.type === type)),
    );
    this.ended = state.table("ended");
    for (const type of stored ?? []) this.add(type);
    for (const [sub, topic] of this.ended.entries()) if (topic !== null) this.add("ended", sub, topic);
    for (const notice of this.waiting) notice.isInherited = true;
  }

  private get outstanding(): Notice[] {
    return [...this.delivered, ...this.waiting];
  }

  /** Queue a notice behind the buffered entries, unless an equal one is waiting. */
  add(type: Notice["type"], sub = "", topic = ""): void {
    if (this.waiting.some((one) => one.type === type && one.sub === sub)) return;
    this.waiting.push({ type, sub, topic, isInherited: false, after: this.entriesSoFar(), delivery: 0 });
  }

  /** Process a station's list of ended subscriptions. The list in a WELCOME is complete. */
  endSubscriptions(list: readonly EndedSubscription[], epoch: number, isComplete: boolean): void {
    const listed = new Set(list.map(([slot, n]) => idText(slot, n)));
    for (const [sub, topic] of isComplete ? this.ended.entries() : []) {
      if (topic === null && !listed.has(sub)) this.ended.delete(sub);
    }
    for (const [slot, n, topic] of list) {
      const sub = idText(slot, n);
      if (sub === ALL ? this.allEndedIn === epoch : this.ended.get(sub) !== undefined) continue;
      if (sub === ALL) this.allEndedIn = epoch;
      const latest = this.subscribed.get(topic);
      const isSuperseded = latest?.[0] === slot && latest[1] > n; // a notice would seem to end the newer one
      this.ended.set(sub, isSuperseded ? null : topic);
      if (!isSuperseded) this.add("ended", sub, topic);
    }
  }

  subDelivered(topic: string, id: MessageId): void {
    this.subscribed.set(topic, id);
  }

  /** Deliver the next notice as number `delivery`, if it is due after `entriesTaken` entries. */
  take(entriesTaken: number, delivery: number): Notice | null {
    const notice = this.waiting[0];
    if (!notice || notice.after > entriesTaken) return null;
    this.waiting.shift();
    this.taken++;
    notice.delivery = delivery;
    this.delivered.push(notice);
    return notice;
  }

  get hasUnacknowledged(): boolean {
    return this.delivered.length > 0;
  }

  acknowledge(delivery: number): void {
    for (let first = this.delivered[0]; first && first.delivery <= delivery; first = this.delivered[0]) {
      this.delivered.shift();
      const { sub } = first;
      if (!sub || this.outstanding.some((one) => one.sub === sub)) continue;
      if (sub === ALL) this.ended.delete(sub);
      else this.ended.set(sub, null);
    }
  }

  /** The buffer has been cut, so no notice may wait for more entries than it has had. */
  bufferDropped(): void {
    for (const notice of this.waiting) notice.after = Math.min(notice.after, this.entriesSoFar());
  }

  /** Start a new incarnation, to which the ends of the former one's subscriptions are not reported. */
  renew(): void {
    this.ended.clear();
    this.waiting = this.waiting.filter((notice) => notice.type !== "ended");
  }
}
