/**
 * Attach to a station: open a connection, send HELLO, time the attempt out, and pause after a failed round.
 *
 *     off --start--> attaching --WELCOME--> open
 *                     |  ^  ^                 |
 *        round failed |  |  +--session lost---+
 *                     v  | pause over
 *                    paused
 *
 * Suspending leads from any phase to `off`. A final refusal, or leaving, leads to `ended`.
 */

import { EMPTY } from "../wire/bytes.js";
import { type LinkOptions, type Station, VERSION } from "../wire/frames.js";
import { type Handshake, Handshakes, ROUND_TRIPS } from "./handshakes.js";
import type { Host } from "./host.js";
import { isSameStation, Roaming } from "./roaming.js";
import { ATTACH_TIMEOUT, MS, NEVER, SECOND } from "./settings.js";

export type Phase = "off" | "attaching" | "paused" | "open" | "ended";

/** A redial gets this time, plus twice the duration of the last handshake, before the next station is dialled too. */
const HEAD_START = 250 * MS;
/** The pause after another process has attached with this identity is between this and twice as much. */
const HOLD = 15 * SECOND;
const STALE_MAX = 3;

export class Attachment {
  phase: Phase = "off";
  /** The number of the latest attempt. */
  epoch: number;
  /** The slots of the last session's station, and of the current connection's. */
  last: number;
  station = 0;
  /** The reason why the host is not attached. */
  problem: string | null = null;
  /** Whether a handshake has been refused for this host's key since the last session. */
  isKeyRefused = false;
  /** The pass for HELLO. */
  login = EMPTY;
  /** A station's reason for refusing that pass, if one has done so since the last session. */
  lapse: string | null = null;
  /** Set if this round has met a station that is too old. That says more than the failures of the others. */
  private versionProblem: string | null = null;
  /** The options of the current connection. */
  options: LinkOptions | null = null;
  /** The station that the application asked for. Its handshake continues during a session elsewhere. */
  preferred: number | null = null;
  /** The end of the pause after another process has attached with this identity. */
  backOffUntil = 0;
  readonly roaming: Roaming;
  private readonly handshakes: Handshakes;
  private current: Handshake | null = null;
  private staleAnswers = 0;
  /** The end of the attempt or the pause. */
  private dueAt = NEVER;
  private timeoutStarted = 0;

  constructor(
    private readonly host: Host,
    stations: readonly Station[],
    enrolledAt: number,
  ) {
    const stored = host.context.state.cell("attachment", () => ({ epoch: this.epoch, last: this.last }));
    this.epoch = stored?.epoch ?? 0;
    this.last = stored?.last ?? enrolledAt;
    this.roaming = new Roaming(host.context, stations);
    this.handshakes = new Handshakes(host.context);
  }

  get nextDeadline(): number {
    if (this.phase === "attaching") return Math.max(this.dueAt, this.host.liveness.waitUntil);
    return this.phase === "paused" ? this.dueAt : NEVER;
  }

  runTimers(): void {
    if (this.now < this.nextDeadline) return;
    this.countTimeout();
    if (!this.current) this.startRound();
    else this.moveOn(this.current.isAccepted ? "no answer from the station" : "no answer from the relay");
  }

  // ---- connections ----

  /** Whether there is a current connection, and its handshake is complete. */
  get isEstablished(): boolean {
    return this.current !== null && this.current.duration !== null;
  }

  /** The time of the last frame, or of the last HELLO if that is later. */
  get heardAt(): number {
    return Math.max(this.host.liveness.receivedAt, this.timeoutStarted);
  }

  /** The start of the newest unused connection; -NEVER if there is none. */
  get newestDial(): number {
    return Math.max(-NEVER, ...this.handshakes.unused.map((one) => one.started));
  }

  /** Open a connection beside the current one, unless the station has been dialled at this moment already. */
  dialSpare(station: Station): void {
    if (this.handshakes.unused.some((one) => isSameStation(one.station, station) && one.started === this.now)) return;
    if (this.isEstablished) this.handshakes.expire(); // otherwise each attempt does this
    this.handshakes.open(station);
    this.select(this.current);
  }

  /** Return whether the current connection has been silent for the whole of this handshake. */
  isOvertakenBy(handshake: Handshake): boolean {
    return handshake.started > this.heardAt;
  }

  /** Close the unused connections, except those to the station that the application asked for. */
  closeUnused(): void {
    this.handshakes.keep(({ station: [, slot] }) => slot === this.preferred && slot !== this.station);
    if (!this.handshakes.unused.length) this.preferred = null;
    this.select(this.current);
  }

  accepted(connection: number): void {
    const handshake = this.find(connection);
    if (handshake) handshake.isAccepted = true;
  }

  /** Handle a completed handshake. Return it if it should replace the current connection. */
  established(connection: number): Handshake | null {
    const { current, preferred } = this;
    const handshake = this.find(connection);
    if (!handshake) return null;
    this.handshakes.complete(handshake);
    if (handshake === current) this.use(handshake);
    else if (!current || current.duration === null || this.isOvertakenBy(handshake)) {
      this.countTimeout();
      return handshake;
    } else if (handshake.station[1] === preferred && current.station[1] !== preferred) return handshake;
    else if (this.phase === "open") this.closeUnused();
    return null;
  }

  keyRefused(): void {
    if (this.phase !== "open") this.isKeyRefused = true;
  }

  /** Forget a connection other than the current one. */
  unusedFailed(connection: number, reason: string): void {
    if (this.find(connection) && this.phase !== "open") this.problem = this.versionProblem ?? reason;
    this.handshakes.keep((one) => one.connection !== connection);
  }

  /** Give up all unused connections. The next attempt or `stop` closes them. */
  abandonHandshakes(): void {
    this.handshakes.unused = [];
    this.preferred = null;
  }

  /** Close the current connection, and enter a phase without one. */
  stop(phase: Phase, isPolite = false): void {
    this.phase = phase;
    this.host.liveness.stopWaiting();
    this.select(null, isPolite);
  }

  // ---- attempts ----

  startRound(first: readonly number[] = [this.last], avoid?: number): void {
    this.versionProblem = null;
    if (this.now < this.backOffUntil) {
      this.problem = "another process has attached with this host's identity";
      this.pauseFor(this.backOffUntil - this.now);
      return;
    }
    this.roaming.beginRound(first, avoid);
    this.nextAttempt();
  }

  /** Make this the current connection. HELLO follows once it is established. */
  attempt(handshake: Handshake): void {
    this.phase = "attaching";
    this.station = handshake.station[1];
    this.staleAnswers = 0;
    this.options = null;
    this.host.liveness.newConnection();
    this.host.liveness.patience.stations = this.roaming.stations.length;
    this.select(handshake);
    this.restartTimeout();
    if (handshake.duration !== null) this.use(handshake);
  }

  /** Give the station the full time to answer HELLO, from now. */
  restartTimeout(): void {
    if (this.phase !== "attaching") return;
    this.timeoutStarted = this.now;
    const { delay, patience } = this.host.liveness;
    this.dueAt = this.now + ATTACH_TIMEOUT + delay.allowance + (this.isEstablished ? patience.extra(this.now) : 0);
  }

  /** Handle STALE: an earlier run or another process used the epoch `highest`. */
  stale(highest: number): void {
    if (highest > this.epoch + 2 ** 32) {
      this.failed("bad frame: an epoch out of range");
      return;
    }
    this.epoch = highest;
    if (++this.staleAnswers > STALE_MAX) this.failed("stale");
    else this.hello();
  }

  /** Enter the open phase. The list in WELCOME shows if another station has taken the dialled one's address and key. */
  welcomed(stations: readonly Station[]): void {
    const dialled = this.current?.station;
    if (!stations.some(([, slot]) => slot === this.station)) {
      this.station =
        stations.find(([, , endpoint, key]) => endpoint === dialled?.[2] && key === dialled[3])?.[1] ?? this.station;
    }
    const { delay, patience, pings } = this.host.liveness;
    const dialledAt = this.current?.started ?? this.now;
    patience.welcomed(dialledAt, delay.shortest);
    this.phase = "open";
    this.last = this.station;
    this.problem = this.versionProblem = this.lapse = null;
    this.isKeyRefused = false;
    this.roaming.attached(this.station);
    this.roaming.update(stations);
    this.closeUnused();
    pings.idle.attached(this.station, dialledAt);
  }

  /**
   * Decline the WELCOME of a station below host link 1.7. To the group that looks like a lost WELCOME, so it keeps the
   * host's messages.
   */
  declineOldStation(stations: readonly Station[]): void {
    const remedy = "upgrade the group's stations to Roamcast 0.6.0 or newer";
    this.versionProblem = `station ${this.roaming.nameOf(this.station)} is too old for this agent; ${remedy}`;
    this.roaming.update(stations);
    this.failed(this.versionProblem);
  }

  /** Give up the current connection, and try the next station. */
  failed(reason: string): void {
    this.handshakes.keep((one) => one !== this.current);
    this.moveOn(reason);
  }

  /** Back off after a failed round or a refusal. */
  pause(): void {
    this.pauseFor(this.roaming.pauseAfterRound());
  }

  // ---- after a session ----

  afterSession(age: number): void {
    const pause = this.roaming.pauseAfterSession(age);
    if (pause) this.pauseFor(pause);
    else this.startRound();
  }

  /**
   * Attach again with a resume token. A silent station looks like a gap in radio coverage, so it is redialled first,
   * but with only a short head start. One that answers pings and accepts no messages is stuck, and comes last.
   */
  failOver(age: number, isStuck: boolean): void {
    const handshakeDuration = this.current?.duration ?? 0;
    const pause = this.roaming.pauseAfterFailure(this.station, age);
    if (pause) this.pauseFor(pause);
    else if (isStuck) this.startRound([], this.last);
    else {
      this.startRound();
      const isRedial = this.current?.station[1] === this.last && this.current.duration === null;
      if (isRedial && this.roaming.stations.length > 1) {
        this.dueAt = Math.min(this.dueAt, this.now + HEAD_START + 2 * handshakeDuration);
      }
    }
  }

  /** Handle MOVE. `age` is that of the session, or null for an attempt. */
  redirected(stations: readonly Station[], age: number | null): void {
    this.roaming.update(stations);
    this.problem = "the station redirects its hosts to other stations";
    if (this.roaming.redirected(this.station, age ?? 0, this.host.inbox.token.isValid)) this.startRound();
    else if (age !== null) this.afterSession(age);
    else this.failed(this.problem);
  }

  /** Pause, because another process has attached with this identity. The two would otherwise alternate rapidly. */
  backOffAfterReplacement(): void {
    this.backOffUntil = this.now + HOLD + this.host.context.randomUpTo(HOLD);
    this.abandonHandshakes();
    this.startRound();
  }

  private get now(): number {
    return this.host.context.now;
  }

  private find(connection: number): Handshake | undefined {
    return this.handshakes.unused.find((one) => one.connection === connection);
  }

  /** Record that the current connection is given up for its silence, if it is established. */
  private countTimeout(): void {
    const { askedAt, patience, waiting } = this.host.liveness;
    const isBlocked = waiting !== null && (this.current?.duration ?? 0) <= ATTACH_TIMEOUT;
    if (this.isEstablished) patience.timedOut(this.phase === "open" ? askedAt : this.timeoutStarted, isBlocked);
  }

  private use(handshake: Handshake): void {
    this.handshakes.keep((one) => !isSameStation(one.station, handshake.station));
    this.select(handshake);
    this.host.liveness.delay.addRoundTrip((handshake.duration ?? 0) / ROUND_TRIPS);
    this.hello();
  }

  /** Set the current connection, and close those that are neither current nor unused. */
  private select(handshake: Handshake | null, isPolite = false): void {
    const { context } = this.host;
    this.current = handshake;
    context.connection = handshake?.connection ?? 0;
    const connections = [context.connection, ...this.handshakes.unused.map((one) => one.connection)];
    context.emit({ type: "keep", connections, isPolite });
  }

  private moveOn(reason: string): void {
    this.problem = this.versionProblem ?? reason;
    this.nextAttempt();
  }

  private nextAttempt(): void {
    const ready = this.handshakes.ready();
    const station = ready ? undefined : this.roaming.nextStation();
    const next = station ? this.handshakes.reuseOrOpen(station) : ready;
    if (next) this.attempt(next);
    else this.pause();
  }

  private pauseFor(duration: number): void {
    this.dueAt = this.now + duration;
    this.stop("paused");
  }

  private hello(): void {
    const { context, identity, inbox, outbox } = this.host;
    const token = inbox.token.forHello();
    inbox.cursor.isFrozen = true;
    this.restartTimeout();
    context.send({
      type: "hello",
      version: VERSION,
      name: context.name,
      incarnation: identity.incarnation,
      ephemeral: false,
      epoch: ++this.epoch,
      last: this.last,
      lastEpoch: inbox.cursor.epoch,
      cursor: inbox.cursor.report(),
      firstUnacked: outbox.firstUnacked,
      pingS: Math.ceil(context.settings.pingIdle / SECOND),
      token,
      retained: inbox.pages.forHello(),
      proof: identity.proof,
      unchangedFrom: token ? outbox.lastChange + 1 : 0,
      sentTo: outbox.sentToForHello(),
      login: this.login,
    });
  }
}
