/** The application's end of the stream. An event is passed on only when the state that covers it is durable. */

import type { Core } from "../core/core.js";
import type { Delivery } from "../core/inbox.js";
import { AgentEnded, RoamcastError } from "../errors.js";
import type { Driver } from "./driver.js";
import { type AgentEvent, eventOf } from "./events.js";
import { abortable, throwIfAborted, until } from "./waiting.js";

interface Taken {
  delivery: Delivery;
  isRedelivered: boolean;
}

/** Decides whether a read may take an event now, must wait, or is over. */
export type ReadCondition = () => "take" | "wait" | "end";

/** The loop of one drain, which ends by itself. Of all such loops, only one at a time has an event. */
export interface DrainLoop {
  condition: ReadCondition;
  /** `isAtEnd` is false if the loop was left or has failed. */
  end(isAtEnd: boolean): Promise<void>;
}

/** How many events a loop takes at a time, and the value that it yields for them. */
interface Batching<T> {
  limit(): number;
  shape(events: AgentEvent[]): T;
}

export class Receiver {
  /** The number of the last event that `read` has returned, which the next request finishes. */
  private latest = 0;
  /** The highest number that the application has finished with, and the highest that is acknowledged. */
  private finished = 0;
  private acknowledged = 0;
  /** Events that are on their way to the application, or in the body of a loop. */
  private readonly held = new Set<Taken>();
  /** Events that were taken from the core and must be passed on again, in order. */
  private readonly returned: Taken[] = [];
  /** The numbers of events that expired after they were taken. Each is acknowledged with the one before it. */
  private readonly skipped = new Set<number>();
  /** Whether events are on their way to a reader. It may yet be aborted, so no other reader may take later ones. */
  private isInTransit = false;
  /** The drain that has an event. */
  private turn: DrainLoop | null = null;
  /** Whether a reader is waiting for the events in transit, or for its turn. */
  private isContended = false;
  /** The number of drains under way. */
  private drains = 0;

  constructor(
    private readonly driver: Driver,
    private readonly isAuto: boolean,
  ) {}

  /** Wait for up to `limit` events. The call settles in the step that checks the signal, so `shape` makes its result. */
  async read<T>(limit: number, signal: AbortSignal | undefined, shape: (events: AgentEvent[]) => T): Promise<T> {
    const batch = await this.take(() => limit, signal);
    this.endTransit(batch, signal);
    throwIfAborted(signal);
    for (const taken of batch) {
      this.held.delete(taken);
      this.latest = Math.max(this.latest, taken.delivery.number);
    }
    return shape(batch.map((taken) => this.eventOf(taken)));
  }

  /**
   * Yield events until the agent is closed, the host has left, or the drain that `begin` returns is over.
   *
   * A generator cannot tell `break` from an exception in its loop. In auto mode, the event at which a loop was left is
   * therefore delivered again, unless it was acknowledged. The same holds in manual mode for a drain that has others
   * behind it, because their next acknowledgement would cover that event.
   */
  stream(signal?: AbortSignal, begin?: () => DrainLoop): AsyncGenerator<AgentEvent, void> {
    return this.loop({ limit: () => 1, shape: ([event]) => event as AgentEvent }, signal, begin);
  }

  /** As `stream`, for batches. A loop that is left gives back its whole batch. */
  batches(limit: () => number, signal?: AbortSignal): AsyncGenerator<AgentEvent[], void> {
    return this.loop({ limit, shape: (events) => events }, signal);
  }

  private loop<T>(batching: Batching<T>, signal?: AbortSignal, begin?: () => DrainLoop): AsyncGenerator<T, void> {
    const yielded: Taken[] = [];
    const events = this.generate(batching, yielded, signal, begin);
    const next = events.next.bind(events);
    // Other microtasks, such as React's, run between a yield and the loop's body. This reaction runs just before the
    // body, so an event that arrives in an aborted loop is never taken for handled.
    const arrive = () => yielded.length && this.endTransit(yielded.splice(0), signal);
    events.next = () => {
      const result = next();
      result.then(arrive, arrive);
      return result;
    };
    return events;
  }

  private async *generate<T>(
    { limit, shape }: Batching<T>,
    yielded: Taken[],
    signal?: AbortSignal,
    begin?: () => DrainLoop,
  ): AsyncGenerator<T, void> {
    if (begin) throwIfAborted(signal);
    const drain = begin?.();
    if (drain) this.drains++;
    let isAtEnd = false;
    try {
      for (;;) {
        const batch = await this.take(limit, signal, drain).catch((error) => {
          if (isNormalEnd(error)) return [];
          throw error;
        });
        if (!batch.length) break;
        if (signal?.aborted) this.endTransit(batch, signal);
        throwIfAborted(signal);
        const value = shape(batch.map((taken) => this.eventOf(taken)));
        for (const taken of batch) taken.isRedelivered = true;
        yielded.push(...batch);
        let isFinished = false;
        try {
          yield value;
          isFinished = true;
        } finally {
          if (!isFinished && (this.isAuto || (drain && this.drains > 1))) this.giveBack(batch);
          else this.release(batch);
        }
        this.endTurn(drain);
      }
      isAtEnd = true;
    } finally {
      this.endTurn(drain);
      if (drain) this.drains--;
      await drain?.end(isAtEnd);
    }
  }

  private release(batch: readonly Taken[]): void {
    const last = batch.filter((taken) => this.held.delete(taken)).pop();
    if (last) this.finish(last.delivery.number);
  }

  /** Wait for up to `limit()` events, and hold them in transit. Return none if the drain is over. */
  private async take(limit: () => number, signal?: AbortSignal, drain?: DrainLoop): Promise<Taken[]> {
    this.finish(this.latest);
    for (;;) {
      const batch = await until(this.driver.changes, () => this.poll(limit(), drain), signal);
      try {
        await abortable(this.driver.durable(), signal);
      } catch (error) {
        if (batch.length) this.endTransit(batch, signal);
        throw error;
      }
      if (this.driver.stopped || !batch.some(canExpire)) return batch;
      const current = this.driver.run(() => this.withoutExpired(batch));
      if (current.length) return current;
      this.endTransit([], signal);
      this.endTurn(drain);
    }
  }

  /** A slow write or a frozen process can hold up a batch after the core has checked it. */
  private withoutExpired(batch: Taken[]): Taken[] {
    const expired = batch.filter(({ delivery }) => this.hasExpired(delivery));
    if (expired.some(({ delivery }) => this.isInDoubt(delivery))) this.giveBack(batch);
    else for (const taken of expired) this.skip(taken);
    return batch.filter((taken) => this.held.has(taken));
  }

  private hasExpired(delivery: Delivery): boolean {
    const { context, host } = this.driver.core;
    if (delivery.type === "live") return context.now > delivery.deadline;
    return delivery.type === "item" && host.inbox.clock.hasExpired(delivery.item, context.now);
  }

  /** Whether an expiry must be confirmed by a reading of the station's clock. */
  private isInDoubt(delivery: Delivery): boolean {
    return delivery.type === "item" && this.driver.core.host.inbox.clock.isInDoubt;
  }

  private skip(taken: Taken): void {
    const { type, number } = taken.delivery;
    const { live } = this.driver.core.host.inbox;
    this.held.delete(taken);
    if (type === "live") {
      live.given--;
      live.expired++;
    } else if (number > this.acknowledged) {
      this.skipped.add(number);
      this.acknowledge(this.acknowledged);
      this.finish();
    }
  }

  private endTransit(batch: readonly Taken[], signal: AbortSignal | undefined): void {
    this.isInTransit = false;
    if (signal?.aborted) this.giveBack(batch);
    else this.wakeContenders();
  }

  private endTurn(drain: DrainLoop | undefined): void {
    if (this.turn !== drain) return;
    this.turn = null;
    this.wakeContenders();
  }

  private wakeContenders(): void {
    if (!this.isContended) return;
    this.isContended = false;
    this.driver.changes.emit();
  }

  private eventOf({ delivery, isRedelivered }: Taken): AgentEvent {
    return eventOf(delivery, {
      redelivered: isRedelivered,
      ack: async () => {
        this.acknowledge(delivery.number);
        await this.driver.durable();
      },
    });
  }

  /** A live message is delivered at most once, so it returns only if no loop has had it. It follows its number. */
  private giveBack(batch: readonly Taken[]): void {
    const isLive = ({ delivery }: Taken) => delivery.type === "live";
    const placeOf = (taken: Taken) => taken.delivery.number + (isLive(taken) ? 0.5 : 0);
    const back = batch.filter((taken) => this.held.delete(taken) && !(isLive(taken) && taken.isRedelivered));
    for (const taken of back.reverse()) {
      const at = this.returned.findIndex((other) => placeOf(other) >= placeOf(taken));
      // An aborted loop may still have the original, and must not finish or return it for the next reader.
      this.returned.splice(at < 0 ? this.returned.length : at, 0, { ...taken });
    }
    this.driver.changes.emit();
  }

  /** An acknowledgement covers all earlier events, so it stops before one that another loop is still handling. */
  private finish(number = 0): void {
    if (!this.isAuto || this.driver.stopped) return;
    this.finished = Math.max(this.finished, number);
    let last = this.finished;
    for (const { delivery } of [...this.held, ...this.returned]) {
      if (delivery.type !== "live" && delivery.number > this.acknowledged) last = Math.min(last, delivery.number - 1);
    }
    if (last > this.acknowledged) this.acknowledge(last);
  }

  private acknowledge(number: number): void {
    let last = number;
    while (this.skipped.has(last + 1)) last++;
    this.driver.run((core) => core.host.inbox.acknowledge(last));
    while (this.acknowledged < last) this.skipped.delete(++this.acknowledged);
  }

  private poll(limit: number, drain: DrainLoop | undefined): Taken[] | undefined {
    if (this.driver.stopped) throw this.driver.stopped;
    this.finish();
    const step = drain?.condition() ?? "take";
    if (step !== "take") return step === "end" ? [] : undefined;
    if (this.isInTransit || (drain && this.turn)) {
      this.isContended = true;
      return undefined;
    }
    return this.driver.run((core) => {
      const batch = [];
      while (batch.length < limit) {
        const next = this.next(core);
        if (!next) break;
        this.held.add(next);
        batch.push(next);
      }
      if (batch.length) {
        this.isInTransit = true;
        this.turn = drain ?? this.turn;
        return batch;
      }
      if (core.end) throw new AgentEnded(core.end.reason, core.end.text);
      return undefined;
    });
  }

  private next(core: Core): Taken | null {
    for (let first = this.returned[0]; first; first = this.returned[0]) {
      const { delivery } = first;
      const hasExpired = this.hasExpired(delivery);
      const isOpen = delivery.type === "live" || delivery.number > this.acknowledged;
      if (isOpen && hasExpired && this.isInDoubt(delivery)) return null;
      this.returned.shift();
      if (isOpen && !hasExpired) return first;
      this.skip(first);
    }
    return core.take();
  }
}

function canExpire({ delivery }: Taken): boolean {
  return delivery.type === "live" || (delivery.type === "item" && delivery.item.expires > 0);
}

function isNormalEnd(error: unknown): boolean {
  return error instanceof AgentEnded
    ? error.reason === "left"
    : error instanceof RoamcastError && error.code === "closed";
}
