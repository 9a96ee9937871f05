/**
 * The outcomes of this host's durable messages, which outlive the process.
 *
 * Only failures are saved, and only the newest. A message that has left the outbox without one is stored.
 */

import type { Context, Numbered, Outcome, ReceiptState } from "./context.js";
import { KeyPool } from "./idempotency.js";
import type { Identity } from "./identity.js";
import { isPlaceholder, type Outbox } from "./outbox.js";
import type { Table } from "./state.js";

const FAILURES_MAX = 1000;
/** The newest forwarded calls that a client can try again safely. */
export const CALL_KEYS_MAX = 10_000;
export const CALL_KEYS_TABLE = "calls";
/** The most numbers in `Seen.stored`. */
const UNREPLICATED_MAX = 1000;

interface Failure {
  message: Numbered;
  state: ReceiptState;
  reason: string;
  /** Set if the message continues in a new incarnation. */
  became: Numbered | null;
}

export class Outcomes {
  /** The reason why the stations will never take the outbox; empty if they may. */
  private exclusion = "";
  private readonly failures: Table<string, Failure>;
  /** The failures of this incarnation's messages up to this number may have been dropped. */
  private forgotten: number;
  /** The stored numbers that may exist at only one station, ascending. A new process assumes that of all recent ones. */
  unreplicated: number[] = [];
  /** The application's keys, and apart from them the keys of calls that a client has forwarded from another tab. */
  readonly idempotencyKeys: KeyPool;
  readonly callKeys: KeyPool;

  constructor(
    private readonly context: Context,
    private readonly identity: Identity,
    private readonly outbox: Outbox,
  ) {
    const isQueued = ([incarnation32, number]: Numbered) =>
      incarnation32 === identity.incarnation32 && number >= outbox.firstUnacked;
    this.idempotencyKeys = new KeyPool(context.state.table("keys"), context.settings.idempotencyKeys, isQueued);
    this.callKeys = new KeyPool(context.state.table(CALL_KEYS_TABLE), CALL_KEYS_MAX, isQueued);
    this.failures = context.state.table("failed");
    this.forgotten = context.state.cell("forgotten", () => this.forgotten) ?? 0;
    for (let number = Math.max(1, outbox.firstUnacked - UNREPLICATED_MAX); number < outbox.firstUnacked; number++) {
      if (!this.failureOf(this.numbered(number))) this.unreplicated.push(number);
    }
  }

  numbered(number: number): Numbered {
    return [this.identity.incarnation32, number];
  }

  stored(number: number, id: Outcome["id"]): void {
    if (this.unreplicated.push(number) > UNREPLICATED_MAX) this.unreplicated.shift();
    this.context.report({ message: this.numbered(number), state: "stored", id });
  }

  /** Record that every station has the numbers up to `safe`. */
  replicated(safe: number): void {
    this.unreplicated = this.unreplicated.filter((number) => number > safe);
  }

  /** Save and report a failure. Nothing follows `expired`. */
  fail(number: number, { state, reason = "", id }: Omit<Outcome, "message">): void {
    const message = this.numbered(number);
    if (this.failureOf(message)?.state === "expired") return;
    this.save({ message, state, reason, became: null });
    this.context.report({ message, state, reason, id });
  }

  /** Report the stored messages that no station has any more: `absent`, and from `from` on, unless that is 0. */
  lose(absent: readonly number[], from: number): void {
    const { firstUnacked } = this.outbox;
    const lost = new Set(absent.filter((number) => number < firstUnacked));
    const listedFrom = absent.reduce((least, number) => Math.min(least, number), firstUnacked);
    for (let number = from; from && absent.length && number < listedFrom; number++) lost.add(number);
    // They are selected first, because each new failure can displace a known one.
    const stored = [...lost].filter((number) => !this.failureOf(this.numbered(number)));
    for (const number of stored.sort((a, b) => a - b)) this.fail(number, { state: "lost" });
    this.unreplicated = this.unreplicated.filter((number) => !lost.has(number));
  }

  /** Report the outbox anew, because the membership has ended or, with "", continues. Its messages stay queued. */
  setExclusion(reason: string): void {
    this.exclusion = reason;
    for (const number of this.outbox.pending) this.context.report(this.find(this.numbered(number)));
  }

  /** Start a new incarnation. The stations have the old one's messages up to `lastNumber`. */
  renew(lastNumber: number): void {
    const { unknown, moved } = this.outbox.renumber(lastNumber);
    for (const number of unknown) {
      this.failures.delete(this.numbered(number).join("/")); // it may have expired only in this copy of the state
      this.fail(number, { state: "unknown" });
    }
    const former = this.identity.incarnation32;
    this.identity.draw();
    this.unreplicated = [];
    this.forgotten = 0;
    const successors = new Map(moved.map(([before, after]) => [before, this.numbered(after)]));
    for (const pool of [this.idempotencyKeys, this.callKeys]) pool.renumber(former, successors);
    for (const [before, became] of successors) {
      const message = [former, before] as const;
      // A lower number is also that of a message from another copy of the state.
      if (before > lastNumber) this.save({ message, state: "pending", reason: "", became });
      this.context.emit({ type: "renumbered", message, became });
    }
  }

  /** Return the outcome of a message, under its current number. */
  find(message: Numbered): Outcome {
    const failure = this.failureOf(message);
    if (failure) return failure.became ? this.find(failure.became) : failure;
    const [incarnation32, number] = message;
    const { outbox, exclusion } = this;
    if (incarnation32 !== this.identity.incarnation32 || number > outbox.highest) return { message, state: "unknown" };
    const entry = outbox.queued.get(number);
    if (!entry) return { message, state: number <= this.forgotten ? "unknown" : "stored" };
    if (isPlaceholder(entry)) return { message, state: "expired" };
    if (!exclusion) return { message, state: "pending" };
    return { message, state: number <= outbox.highestSent ? "unknown" : "refused", reason: exclusion };
  }

  /** Return the messages that have failed or are pending, in the order of sending. */
  notStored(): Numbered[] {
    const failed = this.failures.entries().flatMap(([, { message, became }]) => (became ? [] : [message]));
    const all = [...failed, ...this.outbox.pending.map((number) => this.numbered(number))];
    const incarnations = [...new Set(all.map(([incarnation32]) => incarnation32))];
    return all.sort((a, b) => incarnations.indexOf(a[0]) - incarnations.indexOf(b[0]) || a[1] - b[1]);
  }

  private failureOf(message: Numbered): Failure | undefined {
    return this.failures.get(message.join("/"));
  }

  private save(failure: Failure): void {
    const { failures } = this;
    failures.set(failure.message.join("/"), failure);
    if (failures.size <= FAILURES_MAX) return;
    const oldest = failures.get(failures.firstKey ?? "")?.message;
    if (oldest?.[0] === this.identity.incarnation32) this.forgotten = Math.max(this.forgotten, oldest[1]);
    failures.limit(FAILURES_MAX);
  }
}
