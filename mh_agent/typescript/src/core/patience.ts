/**
 * Wait longer for answers while no station is quick. If every station needs 4 s for a commit, the usual timeouts end
 * each attempt before its WELCOME.
 *
 * One ailing station causes at most two timeouts of established connections in a row: in the session, and in the
 * redial. The third shows that moving on does not help. A host with fewer stations waits sooner. Timeouts count within
 * a slow period, which each of them and each late answer prolongs.
 */

import type { Context } from "./context.js";
import { ATTACH_TIMEOUT, BACKOFF_MAX, SECOND } from "./settings.js";

const TIMEOUTS_TO_WAIT = 3;
/** The time by which a slow period outlasts its last sign. */
const SLOW_PERIOD = 30 * SECOND;

export class Patience {
  /** The number of stations that the host knows. */
  stations = TIMEOUTS_TO_WAIT;
  private timeouts = 0;
  private until = -1;
  private wasBlocked = false;

  constructor(private readonly context: Context) {}

  /** Return the time to add to the timeout of a request that was made at `askedAt`. */
  extra(askedAt: number): number {
    if (this.surplus < 0 || askedAt > this.until) return 0;
    return this.wasBlocked ? SLOW_PERIOD : Math.min(SLOW_PERIOD * 2 ** (this.surplus + 1), BACKOFF_MAX);
  }

  /** Record that an established connection was given up. More time would not help at a station that is blocked. */
  timedOut(askedAt: number, isBlocked = false): void {
    if (askedAt > this.until) this.timeouts = 0;
    this.timeouts++;
    this.wasBlocked = isBlocked;
    this.until = this.context.now + SLOW_PERIOD;
  }

  /** Record an answer, and return whether it was prompt. A late one prolongs the slow period. */
  answered(askedAt: number, roundTrip: number): boolean {
    const isPrompt = this.context.now - askedAt <= ATTACH_TIMEOUT + roundTrip;
    if (!isPrompt && askedAt <= this.until) this.until = this.context.now + SLOW_PERIOD;
    return isPrompt;
  }

  /** Unlike a PONG, a WELCOME follows a commit. A prompt one ends the slow period, and a late one counts after two timeouts. */
  welcomed(dialledAt: number, roundTrip: number): void {
    if (this.answered(dialledAt, roundTrip)) this.reset();
    else if (this.surplus < 0 && this.timeouts > 1) this.timeouts++;
  }

  reset(): void {
    this.until = -1;
  }

  /** The timeouts beyond those from which the agent waits longer; negative until then. */
  private get surplus(): number {
    return this.timeouts - Math.min(this.stations, TIMEOUTS_TO_WAIT);
  }
}
