/**
 * The protocol of one host, without input or output (docs/internals/host-link.md).
 *
 * The driver calls `setClocks` before every input, and `flush` after one or more. It makes the changes that `flush`
 * returns durable before it performs the effects, or passes on anything that `take` has returned.
 *
 * The Python core in middleware/mobile_host follows the same rules. Its comments explain what goes wrong without each.
 */

import { AgentEnded, type EndReason } from "../errors.js";
import { type DownFrame, JOINED_AT, LIVE_BYTES_MAX, type Station, VERSION, type Welcome } from "../wire/frames.js";
import { Acknowledgements } from "./acknowledgements.js";
import { Attachment } from "./attachment.js";
import type { Clocks, Context, Effect, Numbered, Outcome } from "./context.js";
import { FastReconnect } from "./fast-reconnect.js";
import { Host } from "./host.js";
import type { Delivery } from "./inbox.js";
import { checkSize, type Outgoing } from "./outbox.js";
import { Redelivery } from "./redelivery.js";
import { Session } from "./session.js";
import { NEVER, SECOND } from "./settings.js";
import type { Changes } from "./state.js";

/** If a timer is this late, the device has slept. The link is then tested by a PING with a short timeout. */
const FREEZE = 10 * SECOND;
const SUSPECT_TIMEOUT = 2 * SECOND;
const RECOVERING = "a station is lost; another one is recovering this host's messages";

export interface Enrolment {
  stations: readonly Station[];
  /** The slot of the station that enrolled the host. */
  last: number;
  publicKey: string;
  /** The pass of the credential, if that has one. */
  login?: Uint8Array;
}

/** The keys of a sending call. `callKey` names one call of the application, which a client may try several times. */
export interface CallKeys {
  idempotencyKey?: string | undefined;
  callKey?: string | undefined;
}

interface End {
  reason: EndReason;
  text: string;
}

export class Core {
  readonly host: Host;
  readonly attachment: Attachment;
  readonly acknowledgements: Acknowledgements;
  session: Session | null = null;
  end: End | null = null;
  /** The reason of the last invalid frame, until the stream advances. Each new session may fail at the same frame. */
  badFrame: string | null = null;
  /** An end after which no run of this incarnation with the same key can attach. */
  private exclusion: (End & { key: string }) | null;
  private readonly redelivery: Redelivery;
  private readonly fastReconnect: FastReconnect;
  private isLeaving = false;
  /** Whether the incarnation was replaced and has not had a session yet. */
  private isRenewed = false;
  private sleptInEpoch = 0;
  private liveMessages = 0;

  constructor(
    readonly context: Context,
    private readonly enrolment: Enrolment,
  ) {
    this.host = new Host(context);
    this.attachment = new Attachment(this.host, enrolment.stations, enrolment.last);
    if (enrolment.login) this.attachment.login = enrolment.login;
    this.fastReconnect = new FastReconnect(this.host, this.attachment);
    this.redelivery = new Redelivery(this.host, this.attachment.last);
    this.acknowledgements = new Acknowledgements(this);
    this.exclusion = context.state.cell("exclusion", () => this.exclusion) ?? null;
    if (this.exclusion?.key === enrolment.publicKey) this.exclude(this.exclusion.reason, this.exclusion.text);
  }

  // ---- time ----

  /** `hasJumped` means that the monotonic clock includes a step of the wall clock, which may have been sleep. */
  setClocks(clocks: Clocks, hasJumped = false): void {
    const { context, session, attachment, host } = this;
    const due = Math.max(context.now, session ? session.nextDeadline : attachment.nextDeadline);
    context.clocks = clocks;
    if (!hasJumped && clocks.now - due <= FREEZE) return;
    if (attachment.phase === "attaching") this.sleptInEpoch = attachment.epoch;
    if (hasJumped) host.inbox.clock.jumped(clocks.now);
    if (!session) return;
    host.liveness.restart();
    session.ping(SUSPECT_TIMEOUT);
  }

  /** The time at which to call `runTimers`, or at which the status changes by itself. */
  get nextDeadline(): number {
    const { session, host } = this;
    const reconnectAt = this.fastReconnect.nextDeadline;
    if (!session) return Math.min(this.attachment.nextDeadline, host.outbox.nextExpiry, reconnectAt);
    const { stalledAt } = host.liveness;
    const statusAt = Math.min(stalledAt > this.context.now ? stalledAt : NEVER, this.acknowledgements.nextDeadline);
    return Math.min(session.nextDeadline, statusAt, reconnectAt);
  }

  get isExcluded(): boolean {
    return this.exclusion?.key === this.enrolment.publicKey;
  }

  runTimers(): void {
    const { liveness } = this.host;
    this.host.expireUnsent();
    if (this.session) {
      const reason = liveness.checkTimeouts();
      if (reason) this.connectionOver(reason);
      else if (this.context.now >= liveness.nextPing) this.session.ping();
    } else {
      this.attachment.runTimers();
    }
    this.fastReconnect.runTimers(this.session);
    this.acknowledgements.runTimers();
  }

  flush(): { changes: Changes; effects: Effect[] } {
    this.session?.flush();
    return { changes: this.context.state.takeChanges(), effects: this.context.takeEffects() };
  }

  // ---- commands ----

  resume(): void {
    if (this.attachment.phase === "off") this.attachment.startRound();
  }

  /** Send pending acknowledgements and DETACH, and stop until `resume`. */
  suspend(): void {
    if (this.end) return;
    this.session?.detach();
    this.stop("off", this.session !== null);
  }

  networkChanged(): void {
    const { attachment } = this;
    this.host.liveness.pings.idle.reset();
    this.host.liveness.patience.reset();
    if (attachment.phase === "off" || this.end) return;
    this.closeSession();
    attachment.abandonHandshakes();
    attachment.roaming.forgetFailures();
    attachment.startRound();
  }

  /** Use a new pass. An open session continues with it, and a host without one attaches at once. */
  renewLogin(login: Uint8Array): void {
    this.attachment.login = login;
    this.attachment.lapse = null;
    if (this.session) this.session.ping(undefined, login);
    else this.networkChanged();
  }

  /** Test the link, and replace it within seconds if it is dead, because a drain has begun. */
  reconnectIfDead(): void {
    if (this.attachment.phase !== "off" && !this.end) this.fastReconnect.begin();
  }

  move(id: string): void {
    const { attachment } = this;
    const slot = attachment.roaming.select(id);
    attachment.preferred = slot;
    if (this.end || (attachment.station === slot && this.context.connection)) return;
    this.closeSession();
    attachment.startRound([slot, attachment.last]);
  }

  /** Ask to end the membership. LEAVE is repeated in every session until it is answered. */
  leave(): void {
    this.isLeaving = true;
    this.session?.leave();
    this.resume();
  }

  /** After being replaced, continue as a new incarnation. Throws AgentEnded after any other end. */
  rejoin(): void {
    if (this.end?.reason !== "replaced") {
      this.checkMember();
      return;
    }
    this.end = this.attachment.problem = null;
    this.isLeaving = false;
    this.host.outcomes.setExclusion("");
    this.renew(0);
  }

  // ---- messages ----

  /** Queue all messages or none. `ttl` is 0 for no limit. Throws RoamcastError. */
  submit(messages: readonly Outgoing[], ttl: number): Numbered[] {
    this.checkMember();
    const numbers = this.host.outbox.extend(messages, ttl);
    this.session?.uplink.sendNew(numbers);
    return numbers.map((number) => this.host.outcomes.numbered(number));
  }

  /** As `submit`, but if a key is known, return the earlier call's messages, even if no more could be queued. */
  submitOnce(messages: readonly Outgoing[], ttl: number, keys: CallKeys): { queued: Numbered[]; isRepeat: boolean } {
    const { idempotencyKeys, callKeys } = this.host.outcomes;
    const tried = callKeys.find(keys.callKey);
    const earlier = tried ?? idempotencyKeys.find(keys.idempotencyKey);
    if (earlier) return { queued: earlier, isRepeat: !tried };
    const queued = this.submit(messages, ttl);
    idempotencyKeys.add(keys.idempotencyKey, queued);
    callKeys.add(keys.callKey, queued);
    return { queued, isRepeat: false };
  }

  /** Send a live message now, or drop it. `hasRoom` is false if the driver cannot take another. */
  sendLive(outgoing: Outgoing, deadline: number, hasRoom: boolean): Outcome {
    this.checkMember();
    checkSize(outgoing, LIVE_BYTES_MAX);
    const tag = ++this.liveMessages;
    const reason = !this.session
      ? "not-attached"
      : hasRoom
        ? this.session.sendLive(outgoing, deadline, tag)
        : "congested";
    return { message: [0, -tag], state: reason ? "dropped" : "sent", reason: reason ?? "" };
  }

  /** Return the stream's next event. An agent takes its events through `acknowledgements`. */
  take(): { delivery: Delivery; isRedelivered: boolean } | null {
    const delivery = this.host.inbox.take();
    return delivery && { delivery, isRedelivered: this.redelivery.check(delivery) };
  }

  /** Ask a station for the host's subscriptions, and return the query's number. Throws AgentEnded. */
  listSubscriptions(): number {
    this.checkMember();
    return this.host.listing.ask();
  }

  private checkMember(): void {
    if (this.end) throw new AgentEnded(this.end.reason, this.end.text);
    if (this.isLeaving) throw new AgentEnded("left", "the host is leaving");
  }

  // ---- the link ----

  established(connection: number): void {
    const better = this.attachment.established(connection);
    if (!better) return;
    const isDead = this.session !== null && this.attachment.isOvertakenBy(better);
    if (isDead) this.recordLoss();
    this.closeSession();
    this.attachment.attempt(better);
    if (isDead) this.fastReconnect.spareEpoch = this.attachment.epoch;
  }

  /** Handle the loss of a connection, or the failure to establish it. */
  lost(connection: number, reason: string): void {
    if (connection !== this.context.connection) this.attachment.unusedFailed(connection, reason);
    else if (this.session) this.connectionOver(reason);
    else this.attachment.failed(reason);
  }

  /** Process a frame. Before WELCOME, only answers to HELLO have an effect. */
  receive(connection: number, frame: DownFrame): void {
    const { attachment, session, host } = this;
    if (connection !== this.context.connection) return;
    switch (frame.type) {
      case "linkOptions":
        attachment.options = frame;
        break;
      case "welcome":
        if (!session && frame.epoch === attachment.epoch) this.welcomed(frame);
        break;
      case "stale":
        if (!session && frame.highest >= attachment.epoch) attachment.stale(frame.highest);
        break;
      case "reset":
        if (frame.epoch === attachment.epoch) this.renew(frame.lastNumber);
        break;
      case "replaced":
        this.replaced(frame.epoch);
        break;
      case "refused":
        this.refused(frame.code, frame.text);
        break;
      case "noSession":
        host.liveness.receivedAt = this.context.now;
        this.lost(connection, "no session");
        break;
      case "left":
        if (this.isLeaving) this.exclude("left", "the host has left");
        break;
      case "wait":
        attachment.problem = null; // an earlier attempt's failure is not what the host waits for
        host.liveness.wait(frame);
        break;
      case "ask":
        if (frame.epoch !== attachment.epoch) break;
        if (!session) host.liveness.wait({ type: "wait", reason: RECOVERING, station: 0, since: 0, remaining: 0 });
        host.sendSeen(frame.epoch);
        break;
      case "move":
        attachment.redirected(frame.stations, this.closeSession());
        break;
      default:
        if (session) this.receiveInSession(session, frame);
        else if (frame.type === "fragment") attachment.restartTimeout();
    }
  }

  private receiveInSession(session: Session, frame: DownFrame): void {
    const reason = session.receive(frame);
    if (reason) {
      this.sessionOver(reason);
    } else if (frame.type === "msg" || frame.type === "pong") {
      this.badFrame = null;
      this.redelivery.streamAdvanced(session);
    }
  }

  private welcomed(frame: Welcome): void {
    const { attachment, host } = this;
    const hasJoined = frame.at === JOINED_AT && host.inbox.cursor.epoch === 0; // there was an older incarnation
    if (frame.version[0] !== VERSION[0]) {
      this.finish("version", `the station speaks version ${frame.version.join(".")}`);
    } else if (!frame.lifetimes) {
      // A station of 0.6.0 names a lower version in WELCOME, so only this field shows that it has accepted 1.7.
      attachment.declineOldStation(frame.stations);
    } else if (hasJoined && !this.context.settings.mayTakeOver && !this.isRenewed) {
      this.finish("taken", "this host has attached with another state, which this one would replace");
    } else if (this.sleptInEpoch === attachment.epoch) {
      attachment.failed("frozen while attaching"); // by this old reading of the clock, nothing would have expired
    } else if (frame.lastNumber > host.outbox.highestSent) {
      this.renew(frame.lastNumber); // the state was rolled back
    } else {
      attachment.welcomed(frame.stations);
      if (hasJoined && !this.isRenewed) host.inbox.notices.add("state-lost");
      this.isRenewed = false;
      this.session = new Session(host, frame, attachment.station, attachment.options);
      if (this.isLeaving) this.session.leave();
      this.redelivery.sessionOpened(this.session, attachment.station, hasJoined);
    }
  }

  // ---- endings ----

  /** Return the age of the session, or null if there was none. */
  private closeSession(): number | null {
    const { session } = this;
    if (!session) return null;
    this.session = null;
    this.host.liveness.stopWaiting();
    this.host.inbox.close();
    this.redelivery.sessionClosed();
    return this.context.now - session.openedAt;
  }

  private recordLoss(): void {
    const { liveness } = this.host;
    liveness.pings.idle.connectionLost(this.attachment.station, this.context.now, liveness.idleTime);
  }

  private connectionOver(reason: string): void {
    this.recordLoss();
    if (!this.host.inbox.token.isValid || reason.startsWith("bad frame")) this.sessionOver(reason);
    else this.attachment.failOver(this.closeSession() ?? 0, reason === "no progress");
  }

  private sessionOver(reason: string): void {
    if (reason.startsWith("bad frame")) this.badFrame = reason;
    this.attachment.afterSession(this.closeSession() ?? 0);
  }

  private replaced(epoch: number): void {
    if (epoch === 0) {
      this.exclude("replaced", "a newer incarnation of this host has joined");
    } else if (epoch === this.attachment.epoch) {
      this.closeSession();
      this.attachment.backOffAfterReplacement();
    }
  }

  private refused(code: string, text: string): void {
    if (code === "gone" && this.isLeaving) this.exclude("left", "the host has left");
    else if (code === "gone" || (code === "revoked" && this.session)) this.exclude(code, text);
    // Before WELCOME, a key that counts as revoked may only be too new for this station.
    else if (code === "version" || code === "name" || code === "revoked") this.finish(code, text);
    else if (code === "lapsed" && !this.session) {
      // Another station may accept the pass: this one may not know its signer yet, or its clock may be fast.
      this.attachment.lapse = text;
      this.attachment.failed(`refused: ${code}: ${text}`);
    } else {
      this.closeSession();
      this.attachment.problem = `refused: ${code}: ${text}`;
      this.attachment.pause();
    }
  }

  /** Continue as a new incarnation. If that happens twice in a row, pause first. */
  private renew(lastNumber: number): void {
    const { host, attachment } = this;
    this.closeSession();
    this.exclusion = null;
    attachment.last = this.enrolment.last;
    host.outcomes.renew(lastNumber);
    host.inbox.renew();
    host.listing.follow();
    host.inbox.notices.add("state-lost");
    if (this.isRenewed) attachment.pause();
    else attachment.startRound([attachment.station]);
    this.isRenewed = true;
  }

  private stop(phase: "off" | "ended", isPolite = false): void {
    this.closeSession();
    this.fastReconnect.stop();
    this.attachment.abandonHandshakes();
    this.attachment.stop(phase, isPolite);
  }

  private finish(reason: EndReason, text: string): void {
    this.stop("ended");
    this.end = { reason, text };
    this.attachment.problem = `${reason}: ${text}`;
  }

  private exclude(reason: EndReason, text: string): void {
    this.finish(reason, text);
    this.exclusion = { reason: reason === "left" ? "gone" : reason, text, key: this.enrolment.publicKey };
    this.host.outcomes.setExclusion(`${reason}: ${text}`);
  }
}
