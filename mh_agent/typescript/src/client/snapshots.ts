/** What a client gives to the application: plain data that never changes, and can be cloned. */

import type { AgentEvent } from "../agent/events.js";
import type { Receipt } from "../agent/receipts.js";
import type { Status } from "../agent/status.js";
import type { EndReason, ErrorCode } from "../errors.js";

type WithoutAck<Event> = Event extends AgentEvent ? Omit<Event, "ack"> : never;

export type ClientEvent = WithoutAck<AgentEvent>;
export type ClientMessage = Extract<ClientEvent, { type: "message" }>;
export type ClientReceipt = Omit<Receipt, "wait">;

/** The part of the status that is the same in all tabs. */
export interface SharedStatus {
  /** After `failed`, the client tries again. `signed-out` and `closed` are final. */
  readonly state: "starting" | "enrolling" | "failed" | Status["state"] | "signed-out" | "closed";
  /** The host's name, once it is enrolled. */
  readonly name: string | null;
  readonly station: string | null;
  readonly stations: readonly string[];
  /** Messages that no station has stored yet. */
  readonly outbox: number;
  /**
   * True from each connection until the handlers have saved the events that were waiting then.
   *
   * It lasts at least one round trip.
   */
  readonly catchingUp: boolean;
  /** What is wrong, for people and for programs. */
  readonly problem: string | null;
  readonly problemCode: ErrorCode | EndReason | "key-refused" | "lapsed" | "handler" | "link" | null;
  /** Whether the stations refuse the pass of a login that expires. Sends still go to the outbox. */
  readonly lapsed: boolean;
  /** True from the backend's refusal of `enrol` until that succeeds. Nothing is erased meanwhile. */
  readonly signInRequired: boolean;
  /** Whether a handler is registered with `onEvent`. Without one, events wait. */
  readonly saving: boolean;
}

export interface ClientStatus extends SharedStatus {
  /** Whether this tab runs the agent and the handlers. */
  readonly owner: boolean;
  /**
   * In the state `signed-out`, the number of messages of `unsent` that the option `discard` has erased. Otherwise 0.
   *
   * A message that was pending or awaited a reply may have arrived.
   */
  readonly discarded: number;
}

/** The messages that a signed-out user has left on this device. */
export interface OutboxStatus {
  /** Those that are still being sent. */
  readonly pending: number;
  /** Those that have failed. The client's `unsent` lists them when that user signs in again. */
  readonly failed: number;
  /** Why nothing is being sent. The code `revoked` is final: the host has ended, and its messages have failed. */
  readonly problem: SharedStatus["problem"];
  readonly problemCode: SharedStatus["problemCode"];
}

export const NO_OUTBOX: OutboxStatus = { pending: 0, failed: 0, problem: null, problemCode: null };

export const STARTING: ClientStatus = {
  state: "starting",
  name: null,
  station: null,
  stations: [],
  outbox: 0,
  catchingUp: false,
  problem: null,
  problemCode: null,
  lapsed: false,
  signInRequired: false,
  saving: false,
  owner: false,
  discarded: 0,
};

export function eventSnapshot({ ack: _, ...event }: AgentEvent): ClientEvent {
  return event;
}

export function receiptSnapshot({ state, reason, number, key, id, repeated }: Receipt): ClientReceipt {
  return { state, reason, number, key, id, repeated };
}

/** Return the receipt of a message that the agent has no record of. */
export function unrecorded(state: "unknown" | "dropped", reason: string): ClientReceipt {
  return { state, reason, number: 0, key: null, id: null, repeated: false };
}

export function isSame(a: unknown, b: unknown): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}
