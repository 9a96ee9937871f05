/** The sending half of a session: transmit the outbox, and turn the station's answers into receipts. */

import { decodeText } from "../wire/bytes.js";
import { type Item, Kind, type MessageId, type Uack, type UpFrame, type Welcome } from "../wire/frames.js";
import { Timestamps } from "./clocks.js";
import type { Outcome } from "./context.js";
import type { Host } from "./host.js";
import { EXPIRED, isPlaceholder, type Queued } from "./outbox.js";

/** The start of the reason with which a station refuses a placeholder. */
const PLACEHOLDER_REFUSAL = `not sent in time ${EXPIRED}`;

type Refusal = Omit<Outcome, "message">;

export class Uplink {
  /** Set when DATA is sent. The session clears it. */
  hasSent = false;
  /** Null without a grant, when the station sets the timestamps. */
  readonly timestamps: Timestamps | null = null;
  /** By number, the position that had been delivered when a message was queued in this session. */
  private readonly cursors = new Map<number, number>();
  /** By number, until the UACK that makes them final. */
  private readonly refusals = new Map<number, Refusal>();

  constructor(
    private readonly host: Host,
    private readonly welcome: Welcome,
    private readonly slot: number,
  ) {
    if (!welcome.grant) return;
    this.timestamps = new Timestamps(host.identity.incarnation32);
    this.timestamps.setWallClock(host.context.now, welcome.reading);
    this.timestamps.follow(welcome.grant.clock);
    for (const [, entry] of host.outbox.queued.entries()) this.timestamps.follow(entry.timestamp);
  }

  /** Apply WELCOME to the outbox. An absent message is not sent again: hosts of the lost station may have it. */
  settle(): void {
    const { host, welcome } = this;
    host.expireUnsent();
    host.outbox.bodyBytesMax = welcome.messageBytesMax;
    host.outcomes.lose(welcome.absent, welcome.absentFrom);
    const firstListed = welcome.absent[0] ?? 0;
    for (const number of host.outbox.removeUpTo(welcome.lastNumber)) {
      const isUnlisted = welcome.absentFrom > 0 && number >= welcome.absentFrom && number < firstListed;
      if (isUnlisted || welcome.absent.includes(number)) host.outcomes.fail(number, { state: "unknown" });
      else host.outcomes.stored(number, null);
    }
  }

  sendAll(): void {
    const { outbox, liveness } = this.host;
    liveness.progress(outbox.size > 0);
    for (const [number] of outbox.queued.entries()) this.send(number);
  }

  /** Send messages that have just been queued. */
  sendNew(numbers: readonly number[]): void {
    const { outbox, inbox, liveness } = this.host;
    if (numbers.length && numbers.length === outbox.size) liveness.progress(true);
    for (const number of numbers) {
      this.cursors.set(number, inbox.deliveredPosition);
      this.send(number);
    }
  }

  /** The station's clock at which a frame arrives unless it is held up; 0 if that is unknown. */
  get arrival(): number {
    const { inbox, context, liveness } = this.host;
    const wall = inbox.clock.at(context.now);
    return wall && Math.round(wall + liveness.delay.shortest);
  }

  acknowledged({ lastNumber, slot, n, proof }: Uack): void {
    const { liveness, identity } = this.host;
    liveness.dataAnswered();
    identity.keepProof(proof);
    this.accepted(lastNumber, n ? [slot, n] : null);
    if (liveness.waiting) {
      // The station accepts messages again, and has ignored those sent meanwhile.
      liveness.stopWaiting();
      this.sendAll();
    }
  }

  rejected(number: number, id: MessageId, reason: string): void {
    const entry = this.host.outbox.queued.get(number);
    if (entry && !isPlaceholder(entry)) this.refusals.set(number, refusalOf(id, reason));
  }

  /** Handle the host's own message in its stream: it and all earlier ones are stored, even without a UACK. */
  returned({ number, slot, n, kind, body }: Item): void {
    const refusal = kind === Kind.refused || kind === Kind.nosub ? refusalOf([slot, n], decodeText(body)) : null;
    const isQueued = number >= this.host.outbox.firstUnacked;
    if (refusal && isQueued) this.refusals.set(number, refusal);
    else if (refusal) this.host.outcomes.fail(number, refusal);
    this.accepted(number, [slot, n]);
  }

  private accepted(last: number, id: MessageId | null): void {
    const { outbox, outcomes, liveness } = this.host;
    if (last < outbox.firstUnacked) return;
    const first = outbox.firstUnacked;
    for (const number of outbox.removeUpTo(last)) {
      const refusal = this.refusals.get(number);
      if (refusal) outcomes.fail(number, refusal);
      else outcomes.stored(number, number === last ? id : null);
    }
    for (let number = first; number <= last; number++) {
      this.refusals.delete(number);
      this.cursors.delete(number);
    }
    liveness.progress(outbox.size > 0);
  }

  private send(number: number): void {
    const { outbox, context, liveness } = this.host;
    let entry = outbox.queued.get(number);
    if (!entry) return;
    if (this.timestamps && !entry.timestamp && (entry.kind === Kind.topic || entry.kind === Kind.retained)) {
      entry = { ...entry, timestamp: this.timestamps.next(context.now) };
      outbox.queued.set(number, entry);
    }
    outbox.markSent(number, this.slot);
    context.send(this.frameOf(number, entry));
    liveness.pings.recordSent();
    this.hasSent = true;
  }

  private frameOf(number: number, entry: Queued): UpFrame {
    const { kind, to, body, properties, timestamp } = entry;
    const place = { epoch: this.welcome.epoch, number, cursor: this.cursors.get(number) ?? this.welcome.at };
    const expiry = this.host.outbox.expiries.get(number);
    const lifetime = expiry === undefined ? 0 : Math.max(1, expiry - this.host.context.now);
    const message = { ...place, body, properties, lifetime, arrival: lifetime && this.arrival };
    if (kind < Kind.topic) return { type: "data", ...message, to };
    return { type: "topicData", ...message, kind, topic: to ?? "", timestamp };
  }
}

function refusalOf(id: MessageId, reason: string): Refusal {
  return reason.startsWith(PLACEHOLDER_REFUSAL) ? { state: "expired" } : { state: "refused", reason, id };
}
