/**
 * The keys under which durable messages were queued, so that a call can be repeated without sending again.
 *
 * Each key is one record, which is saved in the same transaction as its messages. It holds only their numbers, and
 * `Outcomes` knows what became of them.
 */

import type { Numbered } from "./context.js";
import type { Table } from "./state.js";

/** Consecutive messages. A call has one run, unless a new incarnation has taken over only a part of its batch. */
type Run = [incarnation32: number, first: number, count: number];
/** Records are named by a serial number, because a store need not accept every string as a name. */
type Calls = Table<number, readonly [key: string, ...runs: Run[]]>;

export class KeyPool {
  private readonly serials = new Map<string, number>();
  private newest = 0;

  /** The pool keeps the newest `limit` keys, and all whose messages are still in the outbox. */
  constructor(
    private readonly calls: Calls,
    private readonly limit: number,
    private readonly isQueued: (message: Numbered) => boolean,
  ) {
    for (const [serial, [key]] of calls.entries()) {
      this.serials.set(key, serial);
      this.newest = serial;
    }
    this.trim();
  }

  /** Return the messages of the call with this key, under their current numbers. */
  find(key: string | undefined): Numbered[] | undefined {
    const serial = key === undefined ? undefined : this.serials.get(key);
    const [, ...runs] = this.calls.get(serial ?? 0) ?? [];
    return runs.length ? messagesOf(runs) : undefined;
  }

  /** Remember a new key. A call without messages does not use up its key. */
  add(key: string | undefined, messages: readonly Numbered[]): void {
    if (key === undefined || !messages.length) return;
    this.serials.set(key, ++this.newest);
    this.calls.set(this.newest, [key, ...runsOf(messages)]);
    this.trim();
  }

  /** Follow the messages that have moved from the incarnation `former` to a new one. `moved` is by old number. */
  renumber(former: number, moved: ReadonlyMap<number, Numbered>): void {
    const [lowest = Number.POSITIVE_INFINITY] = moved.keys();
    for (const [serial, [key, ...runs]] of this.calls.entries()) {
      if (!runs.some(([incarnation32, first, count]) => incarnation32 === former && first + count > lowest)) continue;
      const messages = messagesOf(runs).map((message) => (message[0] === former && moved.get(message[1])) || message);
      this.calls.set(serial, [key, ...runsOf(messages)]);
    }
  }

  /** The outbox empties from its front, so the search ends at the first key that is still needed. */
  private trim(): void {
    while (this.calls.size > this.limit) {
      const oldest = this.calls.firstKey ?? 0;
      const [key, ...runs] = this.calls.get(oldest) ?? [""];
      if (runs.some(([incarnation32, first, count]) => this.isQueued([incarnation32, first + count - 1]))) return;
      this.calls.delete(oldest);
      this.serials.delete(key);
    }
  }
}

function runsOf(messages: readonly Numbered[]): Run[] {
  const runs: Run[] = [];
  for (const [incarnation32, number] of messages) {
    const last = runs[runs.length - 1];
    if (last?.[0] === incarnation32 && last[1] + last[2] === number) last[2]++;
    else runs.push([incarnation32, number, 1]);
  }
  return runs;
}

function messagesOf(runs: readonly Run[]): Numbered[] {
  return runs.flatMap(([incarnation32, first, count]) =>
    Array.from({ length: count }, (_, at) => [incarnation32, first + at] as const),
  );
}
