/**
 * Outgoing messages that no station has acknowledged yet, by sequence number.
 *
 * An entry whose lifetime ends before it is sent becomes a placeholder, because stations accept no gap in the numbers.
 */

import { RoamcastError } from "../errors.js";
import { EMPTY } from "../wire/bytes.js";
import { countedSize } from "../wire/encode.js";
import { BODY_BYTES_MAX, type Content, Kind, type Vector } from "../wire/frames.js";
import type { Context } from "./context.js";
import { raise } from "./resume-token.js";
import { NEVER } from "./settings.js";
import type { Table } from "./state.js";

/** The recipient of a placeholder. No host can have this name, so every station refuses it. */
export const EXPIRED = "(expired)";

export interface Outgoing extends Content {
  kind: Kind;
  /** The recipient or topic; null for every host. */
  to: string | null;
}

export interface Queued extends Outgoing {
  timestamp: number;
  /** The lifetime, or 0 for none, and its start by the device's wall clock. That clock counts only across restarts. */
  ttl: number;
  queuedAt: number;
}

const PLACEHOLDER: Queued = {
  kind: Kind.mail,
  to: EXPIRED,
  body: EMPTY,
  properties: null,
  timestamp: 0,
  ttl: 0,
  queuedAt: 0,
};

export function isPlaceholder({ kind, to }: Outgoing): boolean {
  return kind === Kind.mail && to === EXPIRED;
}

export function checkSize(content: Content, limit: number): void {
  const size = countedSize(content);
  if (size <= limit) return;
  const subject = content.properties ? "the body with its headers" : "the body";
  throw new RoamcastError("message-too-large", `${subject} has ${size} bytes; the limit is ${limit}`);
}

export class Outbox {
  /** The highest number assigned in this incarnation. */
  highest: number;
  /** Messages up to this number may have been sent. */
  highestSent: number;
  /** No message after this number is a SUB or UNSUB. */
  lastChange: number;
  bodyBytesMax = BODY_BYTES_MAX;
  readonly queued: Table<number, Queued>;
  /** By number, the monotonic time at which a lifetime ends. */
  readonly expiries = new Map<number, number>();
  /** Messages up to this number come from the state, of which another copy may have run. */
  private inherited: number;
  /** By slot, the highest number that may have been sent to that station. Index 0 applies to every station. */
  private sentTo: number[];
  private bytes = 0;

  constructor(private readonly context: Context) {
    const { state, now, clocks } = context;
    const stored = state.cell("numbers", () => ({
      highest: this.highest,
      highestSent: this.highestSent,
      lastChange: this.lastChange,
      // A release that does not know this field erases it with its first write, so it can never be out of date.
      sentTo: this.sentTo,
    }));
    this.highest = this.inherited = stored?.highest ?? 0;
    this.highestSent = stored?.highestSent ?? 0;
    this.lastChange = stored?.lastChange ?? 0;
    this.sentTo = stored?.sentTo ?? [this.highestSent];
    this.queued = state.table("outbox");
    for (const [number, entry] of this.queued.entries()) {
      this.bytes += countedSize(entry);
      if (entry.ttl) this.expiries.set(number, now + entry.ttl - Math.max(0, clocks.wall - entry.queuedAt));
    }
  }

  get size(): number {
    return this.queued.size;
  }

  get firstUnacked(): number {
    return this.queued.firstKey ?? this.highest + 1;
  }

  /** The time at which `expire` has work. */
  get nextExpiry(): number {
    let next = NEVER;
    for (const [number, end] of this.expiries) if (number > this.highestSent) next = Math.min(next, end);
    return next;
  }

  /** The numbers of the entries that are not placeholders. */
  get pending(): number[] {
    return this.queued.entries().flatMap(([number, entry]) => (isPlaceholder(entry) ? [] : [number]));
  }

  /** Return how far each station may have the unacknowledged messages. An entry beyond that is another copy's. */
  sentToForHello(): Vector {
    const numbers = this.sentTo.map((number) => (number < this.firstUnacked ? 0 : number));
    while (numbers.length > 1 && !numbers[numbers.length - 1]) numbers.pop();
    return numbers;
  }

  markSent(number: number, slot: number): void {
    this.highestSent = Math.max(this.highestSent, number);
    raise(this.sentTo, slot, number);
  }

  /** Queue all messages or none, and return their numbers. Throws RoamcastError. */
  extend(messages: readonly Outgoing[], ttl: number): number[] {
    const { settings, now, clocks } = this.context;
    for (const message of messages) checkSize(message, this.bodyBytesMax);
    const bytes = messages.reduce((sum, message) => sum + countedSize(message), this.bytes);
    if (messages.length && (this.size + messages.length > settings.outboxEntries || bytes > settings.outboxBytes)) {
      throw new RoamcastError(
        "outbox-full",
        `the outbox has no room: ${this.size} messages of ${this.bytes} bytes are waiting for a station; ` +
          "wait with flush(), send less at once, or raise outboxEntries and outboxBytes in the settings",
      );
    }
    return messages.map((message) => this.append({ ...message, timestamp: 0, ttl, queuedAt: clocks.wall }, now + ttl));
  }

  /** Replace the messages that have expired, and were never sent, by placeholders. Return their numbers. */
  expire(): number[] {
    const due = [...this.expiries].filter(([number, end]) => number > this.highestSent && end <= this.context.now);
    return due.map(([number]) => {
      this.release(number);
      this.queued.set(number, PLACEHOLDER);
      return number;
    });
  }

  /** Remove the entries up to `last`. Return their numbers, except those of placeholders. */
  removeUpTo(last: number): number[] {
    const removed = [];
    for (let number = this.firstUnacked; number <= Math.min(last, this.highest); number++) {
      const entry = this.release(number);
      this.queued.delete(number);
      if (entry && !isPlaceholder(entry)) removed.push(number);
    }
    return removed;
  }

  /**
   * Start a new incarnation. Return the removed numbers of unknown outcome, and the old and new numbers of the others.
   *
   * The stations have the numbers up to `lastNumber`. If the state was restored from a backup, those may be the very
   * messages that it holds as unsent or expired. Those that this process has queued are certainly others.
   */
  renumber(lastNumber: number): { unknown: number[]; moved: [before: number, after: number][] } {
    const doubtful = Math.max(this.highestSent, Math.min(lastNumber, this.inherited));
    const entries = this.queued.entries();
    const expiries = new Map(this.expiries);
    const unknown = entries.filter(([n, entry]) => n <= doubtful && (n > this.highestSent || !isPlaceholder(entry)));
    this.removeUpTo(this.highest);
    this.highest = this.highestSent = this.lastChange = this.inherited = 0;
    this.sentTo = [0];
    const kept = entries.filter(([n, entry]) => n > doubtful && !isPlaceholder(entry));
    return {
      unknown: unknown.map(([number]) => number),
      moved: kept.map(([number, entry]) => [number, this.append(entry, expiries.get(number) ?? NEVER)]),
    };
  }

  private append(entry: Queued, expiry: number): number {
    const number = ++this.highest;
    this.queued.set(number, entry);
    this.bytes += countedSize(entry);
    if (entry.ttl) this.expiries.set(number, expiry);
    if (entry.kind === Kind.sub || entry.kind === Kind.unsub) this.lastChange = number;
    return number;
  }

  private release(number: number): Queued | undefined {
    const entry = this.queued.get(number);
    if (entry) this.bytes -= countedSize(entry);
    this.expiries.delete(number);
    return entry;
  }
}
