/** The application's end of the stream. An event is passed on only when the state that covers it is durable. */

import type { Taken } from "../core/acknowledgements.js";
import type { Delivery } from "../core/inbox.js";
import { AgentEnded, RoamcastError } from "../errors.js";
import type { Driver } from "./driver.js";
import { type AgentEvent, eventOf } from "./events.js";
import { abortable, throwIfAborted, until } from "./waiting.js";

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
  /** Whether a loop that is left has given up its events. Otherwise a pool may be working on them. */
  givesBack?: boolean;
}

export class Receiver {
  /** By its `ack`, which a copy of the event has too, the delivery of each event. */
  private readonly deliveries = new WeakMap<AgentEvent["ack"], Delivery>();
  /** Whether events are on their way to a reader. It may yet be aborted, so no other reader may take later ones. */
  private isInTransit = false;
  /** The drain that has an event. */
  private turn: DrainLoop | null = null;
  /** Whether a reader is waiting for the events in transit, or for its turn. */
  private isContended = false;

  constructor(private readonly driver: Driver) {}

  /** Wait for up to `limit` events. The call settles in the step that checks the signal, so `shape` makes its result. */
  async read<T>(limit: number, signal: AbortSignal | undefined, shape: (events: AgentEvent[]) => T): Promise<T> {
    const batch = await this.take(() => limit, signal);
    this.endTransit(batch, signal);
    throwIfAborted(signal);
    return shape(batch.map((taken) => this.eventOf(taken)));
  }

  /** Yield events until the agent is closed, the host has left, or the drain that `begin` returns is over. */
  stream(signal?: AbortSignal, begin?: () => DrainLoop): AsyncGenerator<AgentEvent, void> {
    return this.loop({ limit: () => 1, shape: ([event]) => event as AgentEvent }, signal, begin);
  }

  /** As `stream`, for batches. A loop that is left gives back its whole batch. */
  batches(limit: () => number, signal?: AbortSignal): AsyncGenerator<AgentEvent[], void> {
    return this.loop({ limit, shape: (events) => events, givesBack: true }, signal);
  }

  async acknowledgeAll(events: readonly AgentEvent[]): Promise<void> {
    const deliveries = events.map((event) => this.deliveries.get(event?.ack));
    if (!deliveries.every((delivery) => delivery !== undefined))
      throw new TypeError("ack takes only events that this agent has delivered; pass an event or an array of them");
    return this.acknowledge(deliveries);
  }

  private async acknowledge(deliveries: readonly Delivery[]): Promise<void> {
    const numbers = deliveries.filter(({ type }) => type !== "live").map(({ number }) => number);
    if (!numbers.length) return;
    this.driver.run((core) => core.acknowledgements.acknowledge(numbers));
    await this.driver.durable();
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
    { limit, shape, givesBack }: Batching<T>,
    yielded: Taken[],
    signal?: AbortSignal,
    begin?: () => DrainLoop,
  ): AsyncGenerator<T, void> {
    if (begin) throwIfAborted(signal);
    const drain = begin?.();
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
          if (!isFinished && givesBack) this.giveBack(batch);
        }
        this.endTurn(drain);
      }
      isAtEnd = true;
    } finally {
      this.endTurn(drain);
      await drain?.end(isAtEnd);
    }
  }

  /** Wait for up to `limit()` events, and hold them in transit. Return none if the drain is over. */
  private async take(limit: () => number, signal?: AbortSignal, drain?: DrainLoop): Promise<Taken[]> {
    for (;;) {
      const batch = await until(this.driver.changes, () => this.poll(limit(), drain), signal);
      try {
        await abortable(this.driver.durable(), signal);
      } catch (error) {
        if (batch.length) this.endTransit(batch, signal);
        throw error;
      }
      if (this.driver.stopped || !batch.some(canExpire)) return batch;
      // A slow write or a frozen process can hold up a batch after the core has checked it.
      const current = this.driver.run((core) => core.acknowledgements.withoutExpired(batch));
      if (current.length) return current;
      this.endTransit([], signal);
      this.endTurn(drain);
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
    const ack = () => this.acknowledge([delivery]);
    this.deliveries.set(ack, delivery);
    return eventOf(delivery, { redelivered: isRedelivered, ack });
  }

  private giveBack(batch: readonly Taken[]): void {
    this.driver.core.acknowledgements.giveBack(batch);
    this.driver.changes.emit();
  }

  private poll(limit: number, drain: DrainLoop | undefined): Taken[] | undefined {
    if (this.driver.stopped) throw this.driver.stopped;
    const step = drain?.condition() ?? "take";
    if (step !== "take") return step === "end" ? [] : undefined;
    if (this.isInTransit || (drain && this.turn)) {
      this.isContended = true;
      return undefined;
    }
    return this.driver.run((core) => {
      const batch = core.acknowledgements.take(limit);
      if (batch.length) {
        this.isInTransit = true;
        this.turn = drain ?? this.turn;
        return batch;
      }
      if (core.end) throw new AgentEnded(core.end.reason, core.end.text);
      return undefined;
    });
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
