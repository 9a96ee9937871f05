/**
 * The host's incoming stream: deliver each message once, across sessions and crashes.
 *
 * An entry is first buffered, then delivered, then acknowledged. With a valid resume token the next session starts
 * after the last delivered entry. Without one it replays everything after the cursor, and `Replay` finds the repeats.
 *
 * A retained message arrives at the position of its SUB and is outside the order. The cursor passes the SUB when both
 * are acknowledged. An expired message is skipped in its turn, and acknowledged with the delivery before it.
 *
 * Each message of a pack is buffered by itself. The last one has the pack's entry, and `OpenPacks` follows the others.
 */

import {
  type Item,
  isMessage,
  isPresence,
  isSubscription,
  Kind,
  type LiveMsg,
  type Msg,
  type RetainedPage,
  type Welcome,
} from "../wire/frames.js";
import { isPack, unpack } from "../wire/packs.js";
import { StationClock } from "./clocks.js";
import type { Context } from "./context.js";
import { Cursor } from "./cursor.js";
import { Entry } from "./entry.js";
import { LiveBuffer } from "./live-buffer.js";
import { type Notice, Notices } from "./notices.js";
import { OpenPacks } from "./open-packs.js";
import { PresenceOrder } from "./presence-order.js";
import { fingerprintOf, Repeats } from "./repeats.js";
import { Replay } from "./replay.js";
import { TokenTracker } from "./resume-token.js";
import { RetainedPages } from "./retained-pages.js";
import { ACK_BYTES } from "./settings.js";

export interface Buffered {
  entry: Entry;
  item: Item;
  isOwn: boolean;
}

/** `number` is the argument for `acknowledge`. A live message has that of the delivery before it. */
export type Delivery = { number: number } & (
  | ({ type: "item" } & Buffered)
  | { type: "live"; frame: LiveMsg; deadline: number }
  | { type: "notice"; notice: Pick<Notice, "type" | "sub" | "topic" | "isInherited"> }
);

/** A delivery that needs an acknowledgement. */
export type Durable = Exclude<Delivery, { type: "live" }>;

export class Inbox {
  buffer: Buffered[] = [];
  /** The number of entries that have left the buffer. It orders notices and live messages among them. */
  private taken = 0;
  /** The delivered entries that are not acknowledged, oldest first. */
  private delivered: Entry[] = [];
  private deliveries = 0;
  private deliveriesBeforeSession = 0;
  readonly clock = new StationClock();
  readonly cursor: Cursor;
  readonly token: TokenTracker;
  readonly pages: RetainedPages;
  readonly notices: Notices;
  readonly repeats: Repeats;
  readonly packs: OpenPacks;
  readonly live: LiveBuffer;
  private readonly replay: Replay;
  private readonly presence: PresenceOrder;

  constructor(
    private readonly context: Context,
    private readonly isOwn: (item: Item) => boolean,
  ) {
    const { state } = context;
    this.cursor = new Cursor(state);
    this.token = new TokenTracker(state);
    this.pages = new RetainedPages(state);
    this.notices = new Notices(state, () => this.taken + this.buffer.length);
    this.repeats = new Repeats(state);
    this.packs = new OpenPacks(state);
    this.live = new LiveBuffer(context);
    this.replay = new Replay(state);
    this.presence = new PresenceOrder(state);
  }

  /** The last position delivered. A SUB counts without its retained message, and a pack from its first message. */
  get deliveredPosition(): number {
    const first = this.buffer[0]?.entry;
    if (!first) return this.cursor.received;
    if (first.epoch !== this.cursor.epoch) return this.cursor.position;
    return first.isRetained || this.packs.givenOf(first) ? first.position : first.position - 1;
  }

  /** A pack counts as one. */
  get unacknowledged(): number {
    return this.cursor.ahead.length + this.pages.unacknowledged;
  }

  get unacknowledgedMessages(): number {
    const first = this.cursor.ahead[0];
    return this.cursor.messagesAhead - (first ? this.packs.ackedOf(first) : 0) + this.pages.unacknowledged;
  }

  /** Whether an entry of an earlier session is unacknowledged. With a resume token, the cursor does not show that. */
  get hasOlderEntries(): boolean {
    const isOlder = (entry: Entry) => entry.epoch !== this.cursor.epoch;
    return this.delivered.some(isOlder) || this.buffer.some(({ entry }) => isOlder(entry));
  }

  /** Whether skipped entries take up room in the window. */
  get holdsSkipped(): boolean {
    return [this.delivered, this.cursor.ahead].some((entries) => entries.some(({ isSkipped }) => isSkipped));
  }

  // ---- sessions ----

  open(welcome: Welcome): void {
    this.cursor.open(welcome.epoch, welcome.at);
    this.cursor.raiseSeen(welcome.passed);
    this.clock.open(this.context.now, welcome.reading);
    this.live.open(welcome.reading);
    if (welcome.gap) {
      this.notices.add("discontinuity");
      this.presence.clear();
      for (const entry of this.delivered) entry.presence = null;
    }
    this.notices.endSubscriptions(welcome.ended, welcome.epoch, true);
    this.deliveriesBeforeSession = this.deliveries;
    this.token.open(welcome.grant, welcome.at);
    this.pages.open();
    if (welcome.grant) this.repeats.open(welcome.grant.past, this.delivered);
    this.replay.open(this.token.isValid ? [] : this.delivered.filter((entry) => !entry.isUnrepeatable));
    this.advanceToken();
  }

  /** Drop everything undelivered, except the retained messages of a delivered SUB that no replay brings again. */
  close(): void {
    const end = this.buffer.findIndex(({ entry }) => !(entry.isRetained && (this.token.isValid || entry.transfer)));
    for (const { entry } of end < 0 ? [] : this.buffer.splice(end)) {
      if (entry.transfer && entry.isRetained) this.pages.release(entry.transfer, entry.size);
    }
    this.live.clear();
    this.notices.bufferDropped();
    this.token.close();
    this.pages.close();
  }

  /** Start a new incarnation, which has no session and has acknowledged nothing. */
  renew(): void {
    this.cursor.open(0, 0);
    this.cursor.seen.clear();
    this.taken += this.buffer.splice(0).length;
    this.token.discard();
    this.pages.discard();
    this.notices.renew();
    for (const entry of this.delivered) entry.transfer = null;
  }

  // ---- frames ----

  putFrame({ entries, skipped, last }: Msg): void {
    const added: Entry[] = [];
    let previous: Buffered | undefined;
    for (const [position, item] of entries) {
      if (previous?.entry.position === position) {
        if (previous.isOwn) this.putRetained(previous.entry, item);
        previous = undefined;
      } else {
        previous = this.put(position, item);
        added.push(previous.entry);
      }
    }
    if (previous?.item.kind === Kind.sub && previous.item.topic.endsWith("*")) this.awaitPages(previous.entry);
    this.cursor.received = last;
    this.token.addFrame(added, skipped, last);
    this.advance();
  }

  putPage({ entries, isLast }: RetainedPage): void {
    const transfer = this.pages.receiving;
    if (transfer) {
      for (const [owner, item] of entries) {
        const entry = new Entry(item.slot, item.n, item.body.length, true);
        entry.transfer = transfer;
        entry.number = owner;
        entry.epoch = transfer.epoch;
        entry.position = transfer.position;
        this.pages.add(transfer, owner, entry.size);
        this.buffer.push({ entry, item, isOwn: this.isOwn(item) });
      }
    }
    this.pages.endPage(isLast);
  }

  /** Return the time for which the message was held up on its way. */
  putLive(frame: LiveMsg): number {
    this.token.extendPast(frame.past);
    return this.live.put(frame, this.taken + this.buffer.length, this.notices.taken + this.notices.waiting.length);
  }

  private put(position: number, item: Item): Buffered {
    const replayed = this.replay.recall(item.slot, item.n);
    const entry = replayed ?? new Entry(item.slot, item.n, item.body.length);
    const buffered = { entry, item, isOwn: this.isOwn(item) };
    entry.position = position;
    entry.epoch = this.cursor.epoch;
    entry.count = item.count;
    this.cursor.add(entry);
    if (!replayed) {
      if (isPack(item)) entry.pack = this.packs.identify(item);
      if (this.token.isGranted && isMessage(item.kind)) entry.fingerprint = entry.pack ?? fingerprintOf(item);
      if (item.kind === Kind.sub) entry.number = item.number;
      entry.isAcked = entry.isSkipped = this.needsNoDelivery(buffered);
      if (entry.isAcked) return buffered;
      if (entry.pack) this.bufferPack(buffered);
      else this.buffer.push(buffered);
    }
    return buffered;
  }

  private bufferPack({ entry, item: pack, isOwn }: Buffered): void {
    const given = this.packs.givenOf(entry);
    unpack(pack).forEach((item, index) => {
      const behind = pack.count - 1 - index;
      if (!behind || index >= given) this.buffer.push({ entry: behind ? entry.part(behind) : entry, item, isOwn });
    });
  }

  private needsNoDelivery({ entry, item, isOwn }: Buffered): boolean {
    if (entry.fingerprint) return this.repeats.isOrphan(entry.fingerprint);
    if (item.kind === Kind.refused) return true; // a receipt reports it
    if (isSubscription(item.kind) && !isOwn) return true; // another incarnation's
    return item.kind === Kind.sub && item.number === this.token.ackedSub; // replayed only for its retained message
  }

  private putRetained(sub: Entry, item: Item): void {
    let entry = sub.retainedEntry;
    if (!entry?.delivery || entry.slot !== item.slot || entry.n !== item.n) {
      entry = sub.retainedEntry = new Entry(item.slot, item.n, 0, true);
      this.buffer.push({ entry, item, isOwn: this.isOwn(item) });
    }
    sub.size = item.body.length;
    entry.position = sub.position;
    entry.epoch = sub.epoch;
  }

  /** Expect a wildcard's retained messages. They are discarded unless their SUB will be delivered. */
  private awaitPages(sub: Entry): void {
    this.pages.isAwaited = true;
    if (!sub.isPassed) sub.transfer = this.pages.begin(sub.number, sub.epoch, sub.position);
  }

  // ---- the application ----

  take(): Delivery | null {
    for (;;) {
      const live = this.live.take(this.taken, this.notices.taken);
      if (live) return { type: "live", number: this.deliveries, ...live };
      const notice = this.notices.take(this.taken, this.deliveries + 1);
      if (notice) return { type: "notice", number: ++this.deliveries, notice };
      const next = this.buffer[0];
      if (!next) return null;
      const { entry, item } = next;
      const isOver = item.isPlaceholder || this.clock.hasExpired(item, this.context.now);
      if (isOver && this.clock.isInDoubt && !item.isPlaceholder) return null;
      this.buffer.shift();
      this.taken++;
      if (isOver) this.skipExpired(next);
      else if (this.admit(next)) {
        entry.delivery = ++this.deliveries;
        this.delivered.push(entry);
        this.packs.delivered(entry);
        return { type: "item", number: entry.delivery, ...next };
      }
    }
  }

  /** Note an entry that is about to be delivered. Skip it instead, and return false, if it is outdated presence. */
  private admit({ entry, item }: Buffered): boolean {
    if (item.kind === Kind.sub) {
      this.notices.subDelivered(item.topic, [item.slot, item.n]);
      if (entry.transfer) entry.transfer.isStarted = true;
    }
    if (!isPresence(item.kind)) return true;
    entry.presence = this.presence.admit(item, entry.isRetained);
    if (entry.presence) return true;
    entry.isAcked = entry.isSkipped = true;
    if (entry.transfer) this.pages.release(entry.transfer, entry.size);
    this.advance();
    return false;
  }

  private skipExpired({ entry, item }: Buffered): void {
    if (entry.behind) return; // the rest of its pack follows at once
    entry.delivery = this.deliveries;
    entry.isSkipped = true;
    // If the start of a pack was delivered, a resend that expires a little later must not bring that again.
    if (!this.packs.givenOf(entry)) entry.fingerprint = null;
    if (item.isPlaceholder && !entry.isRetained) entry.size = ACK_BYTES; // the window counts the omitted body
    this.delivered.push(entry);
    if (this.delivered.length === 1 && !this.notices.hasUnacknowledged) this.acknowledge(entry.delivery);
  }

  /** Acknowledge all deliveries up to `number`. */
  acknowledge(number: number): void {
    const { cursor, token, delivered } = this;
    const inSession = [];
    for (let entry = delivered[0]; entry && entry.delivery <= number; entry = delivered[0]) {
      delivered.shift();
      entry.isAcked = true;
      if (entry.transfer) this.pages.acknowledge(entry.transfer, entry.isRetained ? entry.number : 0, entry.size);
      if (entry.presence) this.presence.acknowledged(entry.presence);
      this.repeats.acknowledged(entry);
      this.packs.acknowledged(entry);
      if (token.isValid) {
        if (!entry.isSettled) token.ackedSub = entry.number;
      } else if (!entry.isUnrepeatable) {
        if (cursor.isFrozen || entry.epoch !== cursor.epoch) this.replay.acknowledgeLate(entry);
        else inSession.push(entry);
      }
    }
    this.notices.acknowledge(number);
    this.advance();
    // A replay in another order, or an unacknowledged retained message, can keep the cursor from covering an entry.
    for (const entry of inSession) if (entry.position > cursor.position) this.replay.acknowledgeLate(entry);
  }

  private advance(): void {
    for (const entry of this.cursor.advance()) this.replay.forget(entry);
    this.advanceToken();
  }

  /** Move the token past the acknowledged entries. It becomes valid once no replay by id is outstanding. */
  private advanceToken(): void {
    const { token, cursor, replay } = this;
    if (token.isValid) {
      token.advance();
    } else if (token.isGranted && !cursor.isFrozen && token.advanceTo(cursor.position)) {
      for (const entry of replay.lateEntries) if (!token.mayFollow(entry)) replay.forget(entry);
      const oldest = this.delivered[0];
      if (replay.lateEntries.length || (oldest && oldest.delivery <= this.deliveriesBeforeSession)) return;
      replay.end();
      token.isValid = true;
    }
  }
}
