/**
 * Choose the next station to try, and the pause between rounds of attempts.
 *
 * A round tries the last station first, then the others in random order. After a failed round the credential's stations
 * are tried too. Stations that redirected the host come last. A short session counts as a failed round.
 */

import { RoamcastError } from "../errors.js";
import type { Station } from "../wire/frames.js";
import type { Context } from "./context.js";
import { MS, SECOND } from "./settings.js";

const BACKOFF = 500 * MS;
const BACKOFF_MAX = 8 * SECOND;
/** A session of this age counts as stable. */
const SETTLED = 5 * SECOND;
/** With a resume token, a MOVE counts towards a redirect loop only if it ends a session younger than this. */
const REDIRECT_LOOP_AGE = 250 * MS;

export function isSameStation(a: Station, b: Station): boolean {
  return a.every((part, at) => part === b[at]);
}

export class Roaming {
  /** The newest list from a station; empty if there is none. */
  private reported: readonly Station[];
  private round: Station[] = [];
  private failures = 0;
  private readonly redirectedBy = new Set<number>();
  /** The slot at which a short session was lost, until the host has a stable one or attaches elsewhere. */
  private lostAt: number | null = null;

  constructor(
    private readonly context: Context,
    private readonly enrolled: readonly Station[],
  ) {
    this.reported = context.state.cell("stations", () => this.reported) ?? [];
  }

  get stations(): readonly Station[] {
    return this.reported.length ? this.reported : this.enrolled;
  }

  update(stations: readonly Station[]): void {
    if (stations.length) this.reported = stations;
  }

  /** Start a round: the slots in `first`, the others in random order, and the slot `avoid` last. */
  beginRound(first: readonly number[], avoid?: number): void {
    const { stations } = this;
    const head = [...new Set(first)].flatMap((slot) => stations.filter((station) => station[1] === slot));
    const rest: Station[] = [];
    for (const station of stations) {
      if (!head.includes(station)) rest.splice(this.context.randomUpTo(rest.length), 0, station);
    }
    const unlisted = this.enrolled.filter(
      (one) => this.failures && !stations.some((other) => isSameStation(one, other)),
    );
    const isLast = ([, slot]: Station) => slot === avoid || this.redirectedBy.has(slot);
    const all = [...head, ...rest, ...unlisted];
    this.round = [...all.filter((station) => !isLast(station)), ...all.filter(isLast)];
  }

  nextStation(): Station | undefined {
    return this.round.shift();
  }

  nameOf(slot: number): string | null {
    return [...this.stations, ...this.enrolled].find((station) => station[1] === slot)?.[0] ?? null;
  }

  /** Return the slot of the station that the application asks for, and forget any MOVE from it. */
  select(id: string): number {
    const slot = this.stations.find(([name]) => name === id)?.[1];
    if (slot === undefined) {
      const known = this.stations.map(([name]) => name).join(", ");
      throw new RoamcastError(
        "unknown-station",
        `unknown station ${JSON.stringify(id)}; the known stations are ${known}`,
      );
    }
    this.redirectedBy.delete(slot);
    return slot;
  }

  /** Record a MOVE. Return whether to try another station at once, which each station allows once. */
  redirected(slot: number, age: number, hasToken: boolean): boolean {
    this.resetIfStable(hasToken && age >= REDIRECT_LOOP_AGE ? SETTLED : age);
    const isFirst = !this.redirectedBy.has(slot);
    this.redirectedBy.add(slot);
    return isFirst && this.stations.some(([, other]) => !this.redirectedBy.has(other));
  }

  pauseAfterRound(): number {
    this.failures++;
    return this.jitter();
  }

  /** Return the pause after losing a session of this age; 0 means to attach at once. */
  pauseAfterSession(age: number): number {
    if (this.resetIfStable(age)) return 0;
    const pause = this.failures ? this.jitter() : 0;
    this.failures++;
    return pause;
  }

  /** The same for a host with a token. It does not pause when stations fail one after another. */
  pauseAfterFailure(slot: number, age: number): number {
    if (this.lostAt === null) this.failures = 0;
    this.lostAt = slot;
    return this.pauseAfterSession(age);
  }

  attached(slot: number): void {
    if (slot !== this.lostAt) this.lostAt = null;
  }

  forgetFailures(): void {
    this.failures = 0;
  }

  private resetIfStable(age: number): boolean {
    if (age < SETTLED) return false;
    this.failures = 0;
    this.lostAt = null;
    this.redirectedBy.clear();
    return true;
  }

  /** The pause is fully random, so that agents that lost the same station spread out. */
  private jitter(): number {
    return this.context.randomUpTo(Math.min(BACKOFF * 2 ** (this.failures - 1), BACKOFF_MAX));
  }
}
