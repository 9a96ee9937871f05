/**
 * The events that the application has not finished. It acknowledges each by itself, in any order.
 *
 * The stream's acknowledgement is cumulative. It moves to the newest finished event, and the unfinished ones before
 * that are parked in the same transaction. After a crash, exactly the unfinished events therefore come again.
 */

import { countedSize } from "../wire/encode.js";
import type { Core } from "./core.js";
import type { Delivery, Durable, Inbox } from "./inbox.js";
import { EVENTS_MAX, Parking } from "./parking.js";
import { NEVER, SECOND } from "./settings.js";

/** The time without a delivery or an acknowledgement after which a stopped delivery is reported. */
const BLOCKED_AFTER = 30 * SECOND;

export interface Taken {
  readonly delivery: Delivery;
  isRedelivered: boolean;
  /** Whether its reader has lost it, by `giveBack` or because it has expired. */
  isWithdrawn?: boolean;
}

export class Acknowledgements {
  readonly parking: Parking;
  /** The number of the newest event that has left the inbox. */
  newest = 0;
  /** The unfinished events that the stream's acknowledgement has not passed, by number, ascending. */
  private readonly unparked = new Map<number, Durable>();
  /** The events that come before any new one, in order: those of an earlier run, and those that were given back. */
  private returned: Taken[];
  private progressAt = 0;
  private checkedAt = 0;
  private readonly inbox: Inbox;

  constructor(private readonly core: Core) {
    this.inbox = core.host.inbox;
    this.parking = new Parking(core.context.state);
    this.returned = Array.from(this.parking.events.values(), (delivery) => ({ delivery, isRedelivered: true }));
  }

  /** The number of unfinished events that wait for a reader. */
  get waiting(): number {
    return this.returned.filter(({ delivery }) => delivery.type !== "live").length;
  }

  /** The number of unfinished events that the application has. */
  get held(): number {
    return this.unparked.size + this.parking.events.size - this.waiting;
  }

  get oldest(): Durable | undefined {
    return (this.parking.events.size ? this.parking.events : this.unparked).values().next().value;
  }

  isFinishedThrough(number: number): boolean {
    return (this.oldest?.number ?? NEVER) > number;
  }

  /** The time at which a session must call `runTimers`, and at which `isBlocked` may become true by itself. */
  get nextDeadline(): number {
    return this.oldest ? Math.max(this.progressAt, this.checkedAt) + BLOCKED_AFTER : NEVER;
  }

  runTimers(): void {
    const { session, context } = this.core;
    if (!session || context.now < this.nextDeadline) return;
    this.checkedAt = context.now;
    const { entries, bytes } = this.inWindow();
    if (entries && session.isWindowTight(entries, bytes)) session.probe();
  }

  /** Whether unacknowledged events have long stopped the delivery. */
  get isBlocked(): boolean {
    const { session, context } = this.core;
    if (!session || context.now < this.progressAt + BLOCKED_AFTER || this.returned.length) return false;
    const { entries, bytes } = this.inWindow();
    return this.isSaturated || (entries > 0 && session.isWindowFull(entries, bytes));
  }

  /** Return up to `limit` events. Each stays unfinished until `acknowledge`, unless it is live. */
  take(limit: number): Taken[] {
    const batch = [];
    while (batch.length < limit) {
      const next = this.next();
      if (!next) break;
      batch.push(next);
    }
    if (batch.some(({ delivery }) => delivery.type !== "live")) this.progressAt = this.core.context.now;
    // Behind one unfinished event, skipped entries could fill the window, and no later event would come to pass it.
    if (!batch.length && this.unparked.size && this.inbox.holdsSkipped) this.passThrough(this.newest);
    return batch;
  }

  /** Finish these events. One that is already finished is ignored. */
  acknowledge(numbers: readonly number[]): void {
    let last = 0;
    for (const number of numbers) {
      if (this.unparked.delete(number)) last = Math.max(last, number);
      else if (!this.parking.release(number)) continue;
      this.progressAt = this.core.context.now;
    }
    this.returned = this.returned.filter(({ delivery }) => delivery.type === "live" || this.isUnfinished(delivery));
    if (last) this.passThrough(last);
  }

  /**
   * Pass events that nobody is working on to the next reader.
   *
   * A live message is delivered at most once, so it returns only if no reader has had it. It follows its number.
   */
  giveBack(batch: readonly Taken[]): void {
    const placeOf = ({ delivery }: Taken) => delivery.number + (delivery.type === "live" ? 0.5 : 0);
    for (const taken of [...batch].reverse()) {
      const { delivery, isRedelivered, isWithdrawn } = taken;
      taken.isWithdrawn = true;
      if (isWithdrawn || (delivery.type === "live" ? isRedelivered : !this.isUnfinished(delivery))) continue;
      const at = this.returned.findIndex((other) => placeOf(other) >= placeOf(taken));
      this.returned.splice(at < 0 ? this.returned.length : at, 0, { delivery, isRedelivered });
    }
  }

  /** Skip the events that have expired since `take`. If that is in doubt, give back the whole batch. */
  withoutExpired(batch: readonly Taken[]): Taken[] {
    const expired = batch.filter(({ delivery }) => this.hasExpired(delivery));
    if (expired.some(({ delivery }) => this.isInDoubt(delivery))) this.giveBack(batch);
    else for (const taken of expired) this.skip(taken);
    return batch.filter(({ isWithdrawn }) => !isWithdrawn);
  }

  /** Whether no new event may be delivered. The window is no bound, because each session grants a new one. */
  private get isSaturated(): boolean {
    const window = this.core.session?.welcome.windowEntries ?? NEVER;
    return this.parking.isFull || this.unparked.size + this.parking.events.size >= EVENTS_MAX + window;
  }

  private next(): Taken | null {
    for (let first = this.returned[0]; first; first = this.returned[0]) {
      if (this.isInDoubt(first.delivery)) return null;
      this.returned.shift();
      if (!this.hasExpired(first.delivery)) return first;
      this.skip(first);
    }
    const taken = this.isSaturated ? null : this.core.take();
    if (taken && taken.delivery.type !== "live") {
      this.newest = taken.delivery.number;
      this.unparked.set(this.newest, taken.delivery);
    }
    return taken;
  }

  /**
   * Return the messages and bytes that the station's window counts. The oldest pack counts as one message.
   *
   * The window of a new session does not count the entries of an earlier one, except for a wildcard's pages.
   */
  private inWindow(): { entries: number; bytes: number } {
    const total = { entries: 0, bytes: 0 };
    let uncounted = 0;
    for (const one of this.unparked.values()) {
      if (one.type !== "item" || (one.entry.epoch !== this.inbox.cursor.epoch && !one.entry.transfer)) continue;
      if (!total.entries) uncounted = one.entry.behind;
      if (!total.entries || uncounted-- <= 0) total.entries++;
      total.bytes += countedSize(one.item);
    }
    return total;
  }

  private isUnfinished({ number }: Durable): boolean {
    return this.unparked.has(number) || this.parking.events.has(number);
  }

  private passThrough(last: number): void {
    for (const [number, delivery] of this.unparked) {
      if (number > last) break;
      this.unparked.delete(number);
      this.parking.park(delivery);
    }
    this.inbox.acknowledge(last);
  }

  private hasExpired(delivery: Delivery): boolean {
    const { now } = this.core.context;
    if (delivery.type === "live") return now > delivery.deadline;
    return delivery.type === "item" && this.inbox.clock.hasExpired(delivery.item, now);
  }

  /** Whether only a reading of the station's clock can tell that a message is current. A new run has no reading. */
  private isInDoubt(delivery: Delivery): boolean {
    const { clock } = this.inbox;
    if (delivery.type !== "item" || !delivery.item.expires) return false;
    return this.hasExpired(delivery) ? clock.isInDoubt : delivery.number < 0 && !clock.at(this.core.context.now);
  }

  private skip(taken: Taken): void {
    taken.isWithdrawn = true;
    if (taken.delivery.type === "live") {
      this.inbox.live.given--;
      this.inbox.live.expired++;
    } else {
      this.acknowledge([taken.delivery.number]);
    }
  }
}
