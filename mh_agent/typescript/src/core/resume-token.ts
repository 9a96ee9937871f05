/**
 * The resume token: the host's position in a form that every station understands (docs/internals/failover.md).
 *
 * The first session that grants a token may still replay entries by id. The token becomes valid once that is over.
 */

import { equal } from "../wire/bytes.js";
import { type Grant, JOINED_AT, type ResumeToken, type Skipped, type Vector } from "../wire/frames.js";
import type { Entry } from "./entry.js";
import type { State } from "./state.js";

/** A point of the stream, and the vector that covers everything up to it. */
interface Mark {
  position: number;
  vector: Vector;
  /** Null if the stream only skipped entries. */
  entry: Entry | null;
}

export class TokenTracker {
  isValid: boolean;
  /** The number of a SUB that is acknowledged while its retained message is not. `acked` does not cover it yet. */
  ackedSub: number;
  private acked: Vector;
  private given: Vector;
  private past: Vector;
  private reported: Vector = [];
  /** The vector at the last position received; null unless the session has a grant. */
  private received: number[] | null = null;
  /** The points that are not acknowledged, in order of delivery, also from earlier sessions. */
  private marks: Mark[] = [];

  constructor(state: State) {
    const stored = state.cell("token", () =>
      this.isValid ? { acked: this.acked, past: this.past, ackedSub: this.ackedSub } : null,
    );
    this.isValid = Boolean(stored);
    this.acked = this.given = stored?.acked ?? [];
    this.past = stored?.past ?? [];
    this.ackedSub = stored?.ackedSub ?? 0;
  }

  get isGranted(): boolean {
    return this.received !== null;
  }

  get isUnreported(): boolean {
    return this.isValid && !equal(this.acked, this.reported);
  }

  /** Start a session whose positions begin after `at`. */
  open(grant: Grant | null, at: number): void {
    if (!grant) {
      this.discard();
      return;
    }
    this.received = [...grant.base];
    this.extendPast(grant.past);
    const hasSpool = at !== -1 && at !== JOINED_AT;
    if (!hasSpool) this.marks.push({ position: at, vector: grant.base, entry: null });
  }

  /** End the session: forget the entries that were not delivered, and note where the next one starts. */
  close(): void {
    this.received = null;
    if (!this.isValid) {
      this.acked = [];
      this.marks = [];
      return;
    }
    const undelivered = this.marks.findIndex((mark) => mark.entry && !mark.entry.isPassed);
    if (undelivered >= 0) this.marks.length = undelivered;
    this.given = raised(this.given, this.marks[this.marks.length - 1]?.vector ?? this.acked);
  }

  discard(): void {
    this.isValid = false;
    this.acked = this.given = this.past = this.reported = [];
    this.ackedSub = 0;
    this.received = null;
    this.marks = [];
  }

  forHello(): ResumeToken | null {
    return this.isValid ? { acked: this.acked, given: raised(this.given, this.acked), past: this.past } : null;
  }

  /** Return the vector for an ACK or a PING. */
  report(): Vector {
    this.reported = this.isValid ? this.acked : [];
    return this.reported;
  }

  /** Add the entries of a MSG. One at a negative position is replayed, and has no vector of its own. */
  addFrame(entries: readonly Entry[], skipped: readonly Skipped[], last: number): void {
    const { received, marks } = this;
    if (!received || last < -1) return;
    const pending = [...skipped];
    const vectorAt = (position: number): Vector => {
      for (let next = pending[0]; next && next[0] <= position; next = pending[0]) {
        raise(received, next[1], next[2]);
        pending.shift();
      }
      return [...received];
    };
    const before = marks.length;
    for (const entry of entries.filter(({ position }) => position >= 0)) {
      raise(received, entry.slot, entry.n);
      marks.push({ position: entry.position, vector: vectorAt(entry.position), entry });
    }
    const vector = vectorAt(last);
    const newest = marks[marks.length - 1];
    if (newest && (marks.length > before || (this.isValid && !newest.entry))) newest.vector = vector;
    else marks.push({ position: last, vector, entry: null });
    this.extendPast(vector);
  }

  extendPast(vector: Vector): void {
    this.past = raised(this.past, vector);
  }

  /** Move a valid token past the acknowledged entries. */
  advance(): void {
    const passed = this.removeMarks((mark) => !mark.entry || mark.entry.isSettled);
    if (passed) this.acked = raised(this.acked, passed);
  }

  /** Move a token that is not valid yet to the session's cursor. Return whether it has a vector there. */
  advanceTo(cursor: number): boolean {
    this.acked = this.removeMarks((mark) => mark.position <= cursor) ?? this.acked;
    return this.acked.length > 0;
  }

  /** Return whether an entry from an earlier session can still be replayed. */
  mayFollow({ slot, n }: Entry): boolean {
    return (this.acked[slot] ?? 0) < n && n <= (this.past[slot] ?? 0);
  }

  /** Remove the leading marks that are passed, and return the vector of the last. */
  private removeMarks(isPassed: (mark: Mark) => boolean): Vector | undefined {
    let vector: Vector | undefined;
    while (this.marks[0] && isPassed(this.marks[0])) vector = this.marks.shift()?.vector;
    return vector;
  }
}

export function raised(a: Vector, b: Vector): Vector {
  return Array.from({ length: Math.max(a.length, b.length) }, (_, slot) => Math.max(a[slot] ?? 0, b[slot] ?? 0));
}

export function raise(vector: number[], slot: number, n: number): void {
  while (vector.length <= slot) vector.push(0);
  vector[slot] = Math.max(vector[slot] ?? 0, n);
}
