/**
 * Connections that the agent has opened and not yet used.
 *
 * For its first seconds a slow link looks like a dead station. The agent therefore moves on to the next station, leaves
 * the earlier handshake running, and uses the connection that is established first.
 */

import type { Station } from "../wire/frames.js";
import type { Context } from "./context.js";
import { isSameStation } from "./roaming.js";
import { SECOND } from "./settings.js";

/** TCP, TLS, and the WebSocket's opening, whose answer brings CURVE's WELCOME. */
export const ROUND_TRIPS = 3;
const REDIAL = 5 * SECOND;
const HANDSHAKE_TIMEOUT = 40 * SECOND;

export interface Handshake {
  connection: number;
  station: Station;
  started: number;
  /** Null until the connection is established. */
  duration: number | null;
  /** Whether a relay has accepted the WebSocket. */
  isAccepted: boolean;
}

export class Handshakes {
  /** Oldest first. */
  unused: Handshake[] = [];
  private opened = 0;
  private lastDuration = 0;

  constructor(private readonly context: Context) {}

  /**
   * Return a recent connection to `station`, or a new one if the others may have been lost in an outage. An accepted
   * one is reused for longer: its station is probably busy, and each new one would add to that.
   */
  reuseOrOpen(station: Station): Handshake {
    const { now } = this.context;
    const acceptedReuse = HANDSHAKE_TIMEOUT / 2;
    const redial = Math.min(Math.max(REDIAL, 2 * this.lastDuration), acceptedReuse);
    const recent = this.unused.find(
      (one) => isSameStation(one.station, station) && now - one.started < (one.isAccepted ? acceptedReuse : redial),
    );
    return recent ?? this.open(station);
  }

  open(station: Station): Handshake {
    const { now } = this.context;
    const handshake = { connection: ++this.opened, station, started: now, duration: null, isAccepted: false };
    this.unused.push(handshake);
    this.context.emit({ type: "connect", connection: handshake.connection, station });
    return handshake;
  }

  complete(handshake: Handshake): void {
    handshake.duration = this.lastDuration = this.context.now - handshake.started;
  }

  /** Give up the connections that are too old. */
  expire(): void {
    this.keep((one) => this.context.now - one.started < HANDSHAKE_TIMEOUT);
  }

  /** Give up the connections that are too old, and return an established one, if any. */
  ready(): Handshake | undefined {
    this.expire();
    return this.unused.find((one) => one.duration !== null);
  }

  keep(isKept: (handshake: Handshake) => boolean): void {
    this.unused = this.unused.filter(isKept);
  }
}
