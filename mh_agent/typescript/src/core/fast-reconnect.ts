/**
 * Find a working connection quickly, because a drain has begun and a push allows only a few seconds.
 *
 * Silence cannot tell a dead link from a slow one, so the agent keeps the silent connection, and dials a *spare*
 * connection beside it. A handshake needs more round trips than an answer, so the spare takes over if it is
 * established first. Handshakes that are already running continue, and the first one to complete is used.
 */

import type { Station } from "../wire/frames.js";
import type { Attachment } from "./attachment.js";
import type { Host } from "./host.js";
import type { Session } from "./session.js";
import { MS, NEVER, SECOND } from "./settings.js";

/** The time after the start of a drain in which spares are dialled. */
const PERIOD = 8 * SECOND;
/** The time in which a drain usually sends a PING of its own, unless it is waiting for its outbox. */
const PING_DELAY = 250 * MS;
/** The time for which an answer may be missing. A fragment takes 3.3 s on the slowest supported link. */
const SILENCE = 4 * SECOND;
/** A station that cannot answer repeats WAIT every 5 s. */
const SILENCE_AFTER_WAIT = 6 * SECOND;
/** The time that replaces SILENCE in a session that a spare has opened, until its first PONG. */
const SILENCE_AFTER_SPARE = 10 * SECOND;
/** During a transfer, the silence may last longer by this many of the measured gaps between fragments. */
const TRANSFER_GAPS = 4;
/** The silence may also last longer by the time that the PING has spent behind other frames, up to this limit. */
const QUEUEING_MAX = 6 * SECOND;
/** The time from a spare, or from any handshake that is still running, to the next spare. */
const DIAL_INTERVAL = 3 * SECOND;

/** The timers that all drains of an agent share. */
export class FastReconnect {
  /** The epoch of the last attempt in which a spare replaced a session; -1 if there was none. */
  spareEpoch = -1;
  private since = -NEVER;
  private until = -NEVER;
  private dialledAt = -NEVER;
  private pingAt = NEVER;
  /** The index of the next spare's station. */
  private turn = 0;
  private hasSpares = false;

  constructor(
    private readonly host: Host,
    private readonly attachment: Attachment,
  ) {}

  /** Start the period, or prolong the one that is running. */
  begin(): void {
    if (this.now > this.until) this.since = this.now;
    this.until = this.now + PERIOD;
    this.pingAt = Math.min(this.pingAt, this.now + PING_DELAY);
    this.dialledAt = this.lastDial;
  }

  /** End the period, because the agent has closed all connections. */
  stop(): void {
    this.until = -NEVER;
    this.pingAt = NEVER;
    this.hasSpares = false;
  }

  get nextDeadline(): number {
    return this.isAnswered ? this.now : Math.min(this.pingAt, this.dialAt);
  }

  /** Close needless spares, test the session, and dial a spare if that is due. */
  runTimers(session: Session | null): void {
    if (this.isAnswered) {
      this.hasSpares = false;
      if (session) this.attachment.closeUnused();
    }
    if (this.now >= this.pingAt) {
      if (this.host.liveness.receivedAt <= this.pingAt - PING_DELAY || this.host.outbox.size) session?.probe();
      this.pingAt = NEVER;
    }
    if (this.now >= this.dialAt) this.dial();
  }

  private get now(): number {
    return this.host.context.now;
  }

  private get isAnswered(): boolean {
    return this.hasSpares && this.attachment.heardAt >= this.dialledAt;
  }

  private get lastDial(): number {
    return Math.max(this.dialledAt, this.attachment.newestDial);
  }

  private get dialAt(): number {
    const { attachment } = this;
    const { liveness } = this.host;
    const isOpen = attachment.phase === "open";
    if (this.now > this.until || (isOpen && !liveness.awaitsPong)) return NEVER;
    let at = Math.max(this.since, this.lastDial + DIAL_INTERVAL, attachment.backOffUntil);
    if (attachment.isEstablished) {
      const askedAt = isOpen ? Math.max(this.since, liveness.askedAt) : this.since;
      // A slow station completes a handshake sooner than an admission, so each drain would restart the attempt.
      const extra = liveness.patience.extra(Math.max(askedAt, attachment.heardAt));
      at = Math.max(at, Math.max(askedAt + SILENCE, attachment.heardAt + this.silence) + extra);
    }
    return at <= this.until ? at : NEVER;
  }

  /** The time after the last frame from which the current connection is in doubt. */
  private get silence(): number {
    const { liveness } = this.host;
    const { heardAt, phase, epoch } = this.attachment;
    const transfer = phase === "open" && liveness.isTransferring ? Math.ceil(TRANSFER_GAPS * liveness.delay.gap) : 0;
    if (phase === "open" && liveness.isNew && epoch === this.spareEpoch) return SILENCE_AFTER_SPARE + transfer;
    if (heardAt < liveness.waitUntil) return SILENCE_AFTER_WAIT + transfer;
    const queuedAt = Math.max(liveness.askedAt, liveness.restartedAt);
    const queueing = phase === "open" ? Math.min(heardAt - queuedAt, QUEUEING_MAX) : 0;
    return SILENCE + Math.max(transfer, queueing);
  }

  /** Dial the stations in turn, beginning with that of the last session. */
  private dial(): void {
    const { attachment } = this;
    if (this.dialledAt <= Math.max(this.since, attachment.isEstablished ? attachment.heardAt : -NEVER)) this.turn = 0;
    const known = attachment.roaming.stations;
    const isLast = ([, slot]: Station) => slot === attachment.last;
    const stations = [...known.filter(isLast), ...known.filter((station) => !isLast(station))];
    if (attachment.phase === "paused") attachment.startRound();
    const station = stations[this.turn++ % stations.length];
    if (station) attachment.dialSpare(station);
    this.dialledAt = this.now;
    this.hasSpares = attachment.isEstablished;
  }
}
