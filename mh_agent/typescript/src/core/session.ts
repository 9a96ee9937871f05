/**
 * One session, from its WELCOME on: the frames of both directions, flow control and acknowledgements.
 *
 * Nothing is repaired within a session. If a frame is lost or invalid, `receive` returns why the session is over.
 */

import { EMPTY } from "../wire/bytes.js";
import {
  type DownFrame,
  type Item,
  isValue,
  Kind,
  type LinkOptions,
  type LiveMsg,
  type Msg,
  type Pong,
  type RetainedPage,
  type Welcome,
} from "../wire/frames.js";
import type { Host } from "./host.js";
import { LiveUplink, PingBarrier } from "./live-flow.js";
import type { Outgoing } from "./outbox.js";
import { ACK_BYTES, FRAME_OVERHEAD, ITEM_OVERHEAD, MS, NEVER, SECOND, WINDOW_EXCESS } from "./settings.js";
import { Uplink } from "./uplink.js";

const ACK_MESSAGES = 256;
const ACK_DELAY = SECOND;
/** An ACK follows a message while the radio is awake anyway, but not every message of a rapid exchange. */
const ACK_WITH_DATA_INTERVAL = 100 * MS;
/** When a live message arrives this late, live delivery pauses until the link's queue is empty. */
const LIVE_BACKLOG = 2 * SECOND;
/** The most bytes that a station's window counts for a message beside its body. */
const ITEM_HEADER_MAX = 256;
/** The longest time for which a drain's first PING waits for the messages that accompany WELCOME to be acknowledged. */
const FIRST_MESSAGES_WAIT = SECOND;
const LOST = "frame lost";

export class Session {
  readonly openedAt: number;
  readonly uplink: Uplink;
  /** The number of PONGs, the `end` of the last, and how many in a row found nothing unacknowledged. */
  readonly pongs: { count: number; end: number | null; idle: number } = { count: 0, end: null, idle: 0 };
  private ackAt = NEVER;
  private ackWithDataAt = 0;
  /** The query of the last PING. */
  private query = 0;
  private isLastReportPing = false;
  private readonly livePause = new PingBarrier();
  private readonly liveUplink: LiveUplink;

  /** Start the session: acknowledge it, and send the whole outbox. `options` is null if that frame was lost. */
  constructor(
    private readonly host: Host,
    readonly welcome: Welcome,
    slot: number,
    private readonly options: LinkOptions | null,
  ) {
    this.openedAt = host.context.now;
    this.liveUplink = new LiveUplink(this.openedAt);
    this.uplink = new Uplink(host, welcome, slot);
    this.uplink.settle();
    host.identity.keepProof(welcome.proof);
    host.inbox.open(welcome);
    host.liveness.open();
    this.report("ack");
    this.uplink.sendAll();
  }

  /** The reason why nothing gets through although the session is open, or null. */
  get problem(): string | null {
    const { liveness, context } = this.host;
    if (context.now >= liveness.stalledAt) return "stalled: the station's answer is overdue";
    const isWaiting = liveness.waiting && context.now < liveness.waitUntil;
    return isWaiting ? `the station accepts no messages: ${liveness.waiting?.reason}` : null;
  }

  /** Whether the next message may not fit beside this content. */
  isWindowTight(entries: number, bytes: number): boolean {
    const headers = (entries + 1) * ITEM_HEADER_MAX;
    return bytes + this.welcome.messageBytesMax + headers > (this.options?.windowBytes ?? NEVER);
  }

  /** Whether the station sends nothing beyond this content. Only a PONG can tell that a large message is waiting. */
  isWindowFull(entries: number, bytes: number): boolean {
    const { cursor, pages } = this.host.inbox;
    const hasMore = pages.isAwaited || (this.pongs.end ?? -NEVER) > cursor.received;
    return entries >= this.welcome.windowEntries || (hasMore && this.isWindowTight(entries, bytes));
  }

  /** Whether a drain should hold back its first PING, which can then also confirm its acknowledgements. */
  get isHandlingFirstMessages(): boolean {
    const { inbox, context } = this.host;
    return inbox.cursor.position < (this.welcome.sent ?? -NEVER) && context.now < this.openedAt + FIRST_MESSAGES_WAIT;
  }

  /** Whether a PING has reported all acknowledgements, and has been answered. */
  get isConfirmed(): boolean {
    return this.isLastReportPing && !this.hasUnreported && !this.host.liveness.awaitsPong;
  }

  get nextDeadline(): number {
    const { liveness } = this.host;
    return Math.min(liveness.overAt, liveness.nextPing, this.ackAt);
  }

  // ---- receiving ----

  /** Process a frame. Return why the session is over, or null. */
  receive(frame: DownFrame): string | null {
    const { liveness, context } = this.host;
    const reason = this.dispatch(frame);
    liveness.receivedAt = context.now;
    const isDownload = frame.type !== "progress" && frame.type !== "uack";
    if (!reason && isDownload && liveness.awaitsPong && context.now >= liveness.pings.at) {
      this.report("ack"); // the PONG is queued behind a long download, and the station disconnects silent hosts
      liveness.pings.postpone();
    }
    return reason;
  }

  private dispatch(frame: DownFrame): string | null {
    const { context, inbox, outbox, liveness } = this.host;
    if ("epoch" in frame && frame.epoch !== this.welcome.epoch) return null;
    switch (frame.type) {
      case "msg":
        return this.receiveMessages(frame);
      case "liveMsg":
        return this.receiveLive(frame);
      case "retainedPage":
        return this.receivePage(frame);
      case "pong":
        return this.receivePong(frame);
      case "uack":
        if (frame.lastNumber > outbox.highest) return "bad frame: a number that was never sent";
        this.uplink.acknowledged(frame);
        break;
      case "rejected":
        this.uplink.rejected(frame.number, [frame.slot, frame.n], frame.reason);
        break;
      case "fragment":
        liveness.fragmentPassed("down", frame.offset > 0);
        this.liveUplink.downloadAdvanced(context.now);
        break;
      case "progress":
        liveness.fragmentPassed("up");
        break;
      case "liveRefused":
        context.report({ message: [0, -frame.tag], state: "dropped", reason: frame.code });
        break;
      case "unsubscribed":
        inbox.token.extendPast(frame.past);
        inbox.notices.endSubscriptions(frame.ended, frame.epoch, false);
        context.send({ type: "heard", epoch: frame.epoch });
        break;
    }
    return null;
  }

  private receiveMessages(frame: Msg): string | null {
    const { inbox, outbox, identity, liveness } = this.host;
    if (frame.prev !== inbox.cursor.received || inbox.pages.isAwaited) return LOST;
    // A retained message shares the position of its SUB, and says nothing about the outbox.
    const own = frame.entries.filter(([at, item], i) => identity.isOwn(item) && frame.entries[i - 1]?.[0] !== at);
    if (own.some(([, item]) => item.number > outbox.highest)) return "bad frame: a number that was never sent";
    // Only the UACK has the proof, without which nobody could show that a lone station has gone back.
    if (this.welcome.isAlone && own.some(([, item]) => item.number >= outbox.firstUnacked)) return LOST;
    for (const [, item] of own) this.uplink.returned(item);
    this.uplink.timestamps?.follow(frame.clock);
    inbox.putFrame(frame);
    if (frame.entries.length) liveness.pings.recordReceived();
    else liveness.pings.recordAnswer();
    this.itemsArrived(frame.entries.map(([, item]) => item));
    return inbox.unacknowledged > this.welcome.windowEntries * WINDOW_EXCESS ? "window exceeded" : null;
  }

  private receivePage(frame: RetainedPage): string | null {
    const { inbox, liveness } = this.host;
    const items = frame.entries.map(([, item]) => item);
    if (!inbox.pages.accepts(frame.page)) return LOST;
    if (!items.every((item) => isValue(item.kind))) return "bad frame: a page with other than retained messages";
    inbox.putPage(frame);
    liveness.pings.recordTraffic();
    this.itemsArrived(items);
    return null;
  }

  private itemsArrived(items: readonly Item[]): void {
    const { inbox, liveness, context } = this.host;
    const sizeOf = (item: Item) => ITEM_OVERHEAD + item.sender.length + item.topic.length + item.body.length;
    liveness.received(items.reduce((size, item) => size + sizeOf(item), FRAME_OVERHEAD));
    this.pongs.idle = 0;
    // The station has sent the body of a message that has expired by the estimate: its clock may have been set back.
    if (items.some((item) => !item.isPlaceholder && inbox.clock.hasExpired(item, context.now))) {
      inbox.clock.isInDoubt = true;
      this.probe();
    }
  }

  private receiveLive(frame: LiveMsg): string | null {
    const { inbox, liveness, context } = this.host;
    if (frame.last !== inbox.cursor.received) return LOST;
    this.uplink.timestamps?.follow(frame.clock);
    if (inbox.putLive(frame) > LIVE_BACKLOG && !this.livePause.isPending) {
      context.send({ type: "liveFlow", paused: true });
      this.livePause.start(liveness.awaitsPong);
      this.probe();
    }
    if (this.livePause.isPending) liveness.received(FRAME_OVERHEAD + ITEM_OVERHEAD + frame.body.length);
    if (inbox.token.isValid) liveness.pings.recordTraffic();
    return null;
  }

  private receivePong(frame: Pong): string | null {
    const { context, identity, inbox, outcomes, liveness } = this.host;
    if (frame.reading) this.uplink.timestamps?.setWallClock(context.now, frame.reading);
    inbox.clock.observe(context.now, frame.reading, liveness.askedAt);
    liveness.ponged();
    liveness.pings.limitIdle(frame.pingMax * SECOND);
    this.liveUplink.ponged(context.now, liveness.delay.shortest);
    if (this.livePause.ponged()) context.send({ type: "liveFlow", paused: false });
    if (this.liveUplink.barrier.isPending || this.livePause.isPending || inbox.clock.isInDoubt) this.ping();
    outcomes.replicated(frame.safe);
    this.host.listing.receive(frame);
    identity.keepProof(frame.proof);
    inbox.repeats.forget(frame.stable);
    inbox.cursor.raiseSeen(frame.passed);
    if (frame.sent > inbox.cursor.received || frame.pages > inbox.pages.received) return LOST;
    inbox.pages.repeatReport();
    this.pongs.count++;
    this.pongs.end = frame.end;
    this.pongs.idle = inbox.unacknowledged ? 0 : this.pongs.idle + 1;
    return null;
  }

  // ---- sending ----

  /** Send a live message. Return why it was dropped instead, or null. */
  sendLive(message: Outgoing, deadline: number, tag: number): string | null {
    const { context, outbox, liveness } = this.host;
    const { now } = context;
    if (this.liveUplink.isCongested(now, liveness.delay.shortest) || now >= liveness.stalledAt) return "congested";
    const { kind, to, body, properties } = message;
    context.send({
      type: "liveData",
      epoch: this.welcome.epoch,
      number: outbox.highest,
      to,
      isTopic: kind === Kind.topic,
      deadline,
      body,
      properties,
      tag,
      arrival: this.uplink.arrival,
    });
    liveness.pings.recordTraffic();
    this.liveUplink.bytes += FRAME_OVERHEAD + body.length;
    if (this.liveUplink.isProbeDue(now)) this.probe();
    return null;
  }

  /** `login` is a new pass. */
  ping(timeout?: number, login = EMPTY): void {
    const { context, outbox, inbox, liveness } = this.host;
    this.report("ping", login);
    this.liveUplink.pinged(context.now);
    liveness.pinged(outbox.size > 0 || inbox.unacknowledged > 0, timeout);
  }

  /** Send a PING, unless one is outstanding. */
  probe(): void {
    if (!this.host.liveness.awaitsPong) this.ping();
  }

  /** Ask where the backlog ends, unless a PING is outstanding or it is too early. */
  askForBacklog(): void {
    if (!this.isHandlingFirstMessages) this.probe();
  }

  detach(): void {
    if (this.hasUnreported) this.report("ack");
    this.host.context.send({ type: "detach", epoch: this.welcome.epoch });
  }

  leave(): void {
    this.host.context.send({ type: "leave", epoch: this.welcome.epoch });
    this.host.liveness.leaving();
  }

  /** Send the query and the acknowledgements that are due. */
  flush(): void {
    const { context, inbox, listing } = this.host;
    if (listing.due > this.query) this.probe();
    const { now } = context;
    const { epoch, windowEntries } = this.welcome;
    const { messages, bytes } = inbox.cursor.unreported;
    const windowBytes = this.options?.windowBytes;
    const isFilling =
      messages >= Math.min(ACK_MESSAGES, Math.max(1, windowEntries >> 2)) ||
      bytes >= Math.min(ACK_BYTES, (windowBytes ?? NEVER) / 4);
    const goesWithData = this.uplink.hasSent && now >= this.ackWithDataAt;
    this.uplink.hasSent = false;
    if (!this.hasUnreported) {
      this.ackAt = NEVER;
    } else if (isFilling || goesWithData || now >= this.ackAt) {
      this.report("ack");
      if (goesWithData) this.ackWithDataAt = now + ACK_WITH_DATA_INTERVAL;
    } else {
      this.ackAt = Math.min(this.ackAt, now + ACK_DELAY);
    }
    const page = inbox.pages.takeReport(windowEntries, windowBytes ?? ACK_BYTES);
    if (page !== null) context.send({ type: "retainedAck", epoch, page });
  }

  private get hasUnreported(): boolean {
    const { cursor, token } = this.host.inbox;
    return cursor.unreported.messages > 0 || token.isUnreported;
  }

  private report(type: "ack" | "ping", login = EMPTY): void {
    const { context, inbox, liveness, listing } = this.host;
    this.ackAt = NEVER;
    this.isLastReportPing = type === "ping";
    const position = { epoch: this.welcome.epoch, cursor: inbox.cursor.report(), acked: inbox.token.report() };
    if (type === "ack") {
      context.send({ type, ...position });
      liveness.pings.recordAnswer();
    } else {
      this.query = listing.due;
      context.send({ type, ...position, query: this.query, login });
    }
  }
}
