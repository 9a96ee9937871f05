import type { Phase } from "../core/attachment.js";
import { SECOND } from "../core/settings.js";
import type { EndReason } from "../errors.js";
import type { Driver } from "./driver.js";
import { blockedProblem } from "./reminders.js";

/** A snapshot of the connection and the queues. */
export interface Status {
  name: string;
  /** `off` is suspended or closed, and `paused` is between attempts. */
  state: Phase;
  /** The id of the current station, and of all known ones. */
  station: string | null;
  stations: string[];
  /** The reason why the last attempt failed, the session is stalled, or the delivery has stopped. */
  problem: string | null;
  /**
   * Whether a station has refused this host's key since the last session. The key is revoked or replaced, or is too new
   * for that station. A refusal in the handshake is not authenticated, so erase nothing because of it.
   */
  keyRefused: boolean;
  /** Whether a station has refused the pass of a login that expires, since the last session or the last new pass. */
  lapsed: boolean;
  /** True from the backend's refusal to renew the login until the next renewal. Nothing is erased meanwhile. */
  signInRequired: boolean;
  /** Why the state is `ended`; otherwise null. */
  ended: EndReason | null;
  /** Set while a station asks to wait. `since` is in Unix microseconds. */
  waiting: { reason: string; station: string | null; since: number } | null;
  /** Messages that no station has stored yet. */
  outbox: number;
  /** Events that have arrived and are not read, and those that are not acknowledged. */
  inHand: number;
  unacknowledged: number;
  /** Unacknowledged events that the state holds, because later ones are acknowledged. `unacknowledged` omits them. */
  parked: number;
  /** Counters of live messages: `sent` and `dropped` are outgoing, `given` and `expired` incoming. */
  live: { sent: number; dropped: number; given: number; expired: number };
  /** In seconds. */
  roundTrip: number | null;
  pingIdle: number;
  /** The number of the latest attempt to attach. */
  epoch: number;
  /** The identity of the state, in hex. */
  incarnation: string;
}

export function statusOf({ core, live, renewal, stopped }: Driver): Status {
  const { acknowledgements, attachment, context, session } = core;
  const { identity, inbox, outbox, liveness } = core.host;
  const { roaming } = attachment;
  const wait = context.now < liveness.waitUntil ? liveness.waiting : null;
  const { roundTrip } = liveness.delay;
  return {
    name: context.name,
    state: stopped && !core.end ? "off" : attachment.phase,
    station: context.connection && !stopped ? roaming.nameOf(attachment.station) : null,
    stations: roaming.stations.map(([id]) => id),
    problem:
      stopped?.message ??
      (core.end || attachment.isKeyRefused ? null : renewal.problem) ??
      attachment.problem ??
      core.badFrame ??
      session?.problem ??
      blockedProblem(core),
    keyRefused: attachment.isKeyRefused || core.end?.reason === "revoked",
    lapsed: attachment.lapse !== null,
    signInRequired: renewal.signInRequired,
    ended: core.end?.reason ?? null,
    waiting: wait && { reason: wait.reason, station: roaming.nameOf(wait.station), since: wait.since },
    outbox: outbox.size,
    inHand: inbox.buffer.length + acknowledgements.waiting,
    unacknowledged: inbox.unacknowledgedMessages,
    parked: acknowledgements.parking.events.size,
    live: { sent: live.sent, dropped: live.dropped, given: inbox.live.given, expired: inbox.live.expired },
    roundTrip: session && roundTrip !== null ? roundTrip / SECOND : null,
    pingIdle: liveness.pings.idle.interval / SECOND,
    epoch: attachment.epoch,
    incarnation: identity.incarnation32.toString(16).padStart(8, "0"),
  };
}
