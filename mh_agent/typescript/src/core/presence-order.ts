/**
 * Skip presence that is older than presence which the application already has.
 *
 * A station that was cut off may report an old session as offline long after another has reported the next one as
 * online. A retained value is compared only with this process's events, because a subscription must begin with one.
 */

import { type Item, Kind } from "../wire/frames.js";
import type { State, Table } from "./state.js";

const HOSTS_MAX = 10_000;

/** The order is twice the host's epoch, plus 1 if it is offline. */
export type Presence = readonly [host: string, order: number];

export class PresenceOrder {
  private readonly saved: Table<string, number>;
  private readonly delivered = new Map<string, number>();

  constructor(state: State) {
    this.saved = state.table("presence");
  }

  /** Record and return the item's value, or return null if it is outdated. */
  admit(item: Item, isRetained: boolean): Presence | null {
    const host = `${item.incarnation32}/${item.sender}`;
    const epoch = Math.min(item.number, 2 ** 62); // the other host has chosen it, and a record holds only 64 bits
    const order = 2 * epoch + Number(item.kind === Kind.offline);
    const newest = this.delivered.get(host) ?? (isRetained ? undefined : this.saved.get(host));
    if (newest !== undefined && order < newest) return null;
    this.delivered.set(host, order);
    return [host, order];
  }

  acknowledged([host, order]: Presence): void {
    this.saved.delete(host); // which makes it the newest
    this.saved.set(host, order);
    this.saved.limit(HOSTS_MAX);
  }

  /** Discard all values after a gap, in which the stations may have lost the newest. */
  clear(): void {
    this.saved.clear();
    this.delivered.clear();
  }
}
