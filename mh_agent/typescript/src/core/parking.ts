/**
 * Unfinished events that are kept in the state, because the stream's acknowledgement has passed them.
 *
 * No station sends such an event again. After a restart the agent delivers it, until the application acknowledges it.
 */

import type { Item } from "../wire/frames.js";
import { Entry } from "./entry.js";
import type { Durable } from "./inbox.js";
import type { Notice } from "./notices.js";
import type { State, Table } from "./state.js";

export const EVENTS_MAX = 1000;
const BYTES_MAX = 8 << 20;

type Stored = { item: Item; isOwn: boolean; isRetained: boolean } | Pick<Notice, "type" | "sub" | "topic">;

export class Parking {
  /** By number, ascending. Those of an earlier run have negative numbers. */
  readonly events = new Map<number, Durable>();
  private readonly saved: Table<number, Stored>;
  /** An event's key in the table is its number plus this. */
  private readonly base: number;
  private bytes = 0;

  constructor(private readonly state: State) {
    this.saved = state.table("parked");
    const stored = this.saved.entries();
    this.base = (stored[stored.length - 1]?.[0] ?? 0) + 1;
    for (const [key, value] of stored) this.count(restored(key - this.base, value));
  }

  /** Whether no new event may be delivered. `park` never refuses, because an acknowledgement must not fail. */
  get isFull(): boolean {
    return this.events.size >= EVENTS_MAX || this.bytes >= BYTES_MAX;
  }

  park(delivery: Durable): void {
    this.saved.set(this.base + delivery.number, storedOf(delivery));
    this.count(delivery);
  }

  /** Remove an event. Return whether it was parked. */
  release(number: number): boolean {
    const delivery = this.events.get(number);
    if (!delivery) return false;
    this.events.delete(number);
    this.saved.delete(this.base + number);
    this.bytes -= sizeOf(delivery);
    this.state.hasParked = this.events.size > 0;
    return true;
  }

  private count(delivery: Durable): void {
    this.events.set(delivery.number, delivery);
    this.bytes += sizeOf(delivery);
    this.state.hasParked = true;
  }
}

function sizeOf(delivery: Durable): number {
  return delivery.type === "item" ? delivery.item.body.length : 0;
}

function storedOf(delivery: Durable): Stored {
  if (delivery.type === "item")
    return { item: delivery.item, isOwn: delivery.isOwn, isRetained: delivery.entry.isRetained };
  const { type, sub, topic } = delivery.notice;
  return { type, sub, topic };
}

function restored(number: number, stored: Stored): Durable {
  if (!("item" in stored)) return { type: "notice", number, notice: { ...stored, isInherited: true } };
  const { item, isOwn, isRetained } = stored;
  return { type: "item", number, item, isOwn, entry: new Entry(item.slot, item.n, 0, isRetained) };
}
