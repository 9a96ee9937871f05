/**
 * Recognise the events that the application may have been given before, also by an earlier run.
 *
 * The messages of one origin arrive in order, so one mark per slot covers all that were given. Before the first message
 * that the saved marks do not cover, they are raised over the whole buffer. The end of a session saves the exact marks.
 * A mark is a rank, as in `Entry`. It is stored as its entry's `n`, and the number of unread messages in that pack.
 *
 * An incarnation that replaces an older one is in doubt about all messages, until its backlog has arrived. With a
 * resume token, the station's `past` covers that backlog. It also replaces the marks at another station, which may know
 * a resent message under another id.
 */

import { Kind, type Vector } from "../wire/frames.js";
import { PACK_MESSAGES_MAX } from "../wire/packs.js";
import { BacklogMark } from "./backlog.js";
import { type Entry, rankOf } from "./entry.js";
import type { Host } from "./host.js";
import type { Delivery } from "./inbox.js";
import { raise, raised } from "./resume-token.js";
import type { Session } from "./session.js";

export class Redelivery {
  private given: number[];
  /** The marks that this session has saved ahead of `given`. */
  private ahead: Vector = [];
  /** The marks of messages that an earlier run may have left unacknowledged. */
  private inherited: Vector;
  private isInDoubt: boolean;
  /** Whether such a message was lost with a station, so that its sender may resend it at any time. */
  private hasOrphans = false;
  /** The last SUB, if it was given for the first time. */
  private freshSub: Entry | null = null;
  private backlog: BacklogMark | null = null;

  constructor(
    private readonly host: Host,
    private lastStation: number,
  ) {
    const stored = host.context.state.cell("given", () => {
      const ranks = this.ahead.length ? raised(this.given, this.ahead) : this.unacknowledged(this.given);
      const marks = ranks.map((rank) => Math.ceil(rank / PACK_MESSAGES_MAX));
      const unread = marks.map((n, slot) => rankOf(n) - (ranks[slot] ?? 0));
      return { marks, isInDoubt: this.isInDoubt, ...(unread.some(Boolean) && { unread }) };
    });
    this.inherited = stored?.marks.map((n, slot) => rankOf(n) - (stored.unread?.[slot] ?? 0)) ?? [];
    this.given = [...this.inherited];
    this.isInDoubt = stored?.isInDoubt ?? false;
  }

  /** Record that `delivery` is being given. Return whether it may have been given before. */
  check(delivery: Delivery): boolean {
    if (delivery.type === "live") return false;
    if (delivery.type === "notice") {
      const { type, topic, isInherited } = delivery.notice;
      return isInherited || (type === "ended" && !topic); // repeats of the end of all subscriptions look like new ones
    }
    const { entry, item } = delivery;
    // A retained message is outside the order of its origin. It is new if its SUB is.
    if (entry.isRetained) return entry.epoch !== this.freshSub?.epoch || entry.position !== this.freshSub.position;
    const isRepeated = entry.rank <= (this.given[entry.slot] ?? 0);
    raise(this.given, entry.slot, entry.rank);
    if (!isRepeated && entry.rank > (this.ahead[entry.slot] ?? 0)) this.ahead = this.coveringBuffer();
    if (item.kind === Kind.sub) this.freshSub = isRepeated || this.isInDoubt ? null : entry;
    return isRepeated || this.isInDoubt || this.hasOrphans;
  }

  /** `hasJoined` means that the stations know an older incarnation of this host. */
  sessionOpened(session: Session, station: number, hasJoined: boolean): void {
    const past = session.welcome.grant?.past.map(rankOf);
    this.inherited = this.unacknowledged(this.inherited);
    this.isInDoubt ||= hasJoined;
    if (past) {
      this.inherited = this.inherited.map((rank, slot) => {
        if (rank <= (past[slot] ?? 0)) return rank;
        this.hasOrphans = true;
        this.given[slot] = past[slot] ?? 0;
        return past[slot] ?? 0;
      });
      if (this.isInDoubt || (this.inherited.some(Boolean) && station !== this.lastStation)) {
        this.lastStation = station;
        this.endDoubt(raised(this.given, past));
      }
    } else if (this.isInDoubt) {
      this.backlog = new BacklogMark(this.host, session);
      session.ping();
    }
  }

  /** Follow the backlog after a MSG or PONG, until its end is known. Later messages are certainly new. */
  streamAdvanced(session: Session): void {
    if (this.backlog?.isReceived) this.endDoubt(this.coveringBuffer());
    else if (this.backlog && session.pongs.idle === 1) session.probe();
  }

  sessionClosed(): void {
    this.ahead = [];
    this.backlog = null;
  }

  private endDoubt(marks: Vector): void {
    this.isInDoubt = false;
    this.backlog = null;
    this.given = [...marks];
    this.inherited = this.unacknowledged(marks);
  }

  private coveringBuffer(): Vector {
    const marks = [...this.given];
    for (const { entry } of this.host.inbox.buffer) if (!entry.isRetained) raise(marks, entry.slot, entry.rank);
    return marks;
  }

  private unacknowledged(marks: Vector): Vector {
    const { cursor, packs } = this.host.inbox;
    const acked = (slot: number) => Math.max(rankOf(cursor.seen.get(slot) ?? 0), packs.ackedRanks[slot] ?? 0);
    return marks.map((rank, slot) => (rank > acked(slot) ? rank : 0));
  }
}
