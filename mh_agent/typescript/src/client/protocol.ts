/**
 * The messages among the tabs of one user. Tabs may run different releases, so fields are only ever added.
 *
 * One tab, the owner, holds the lock and runs the agent. A term is one tab's period of ownership. Each tab, including
 * the owner, keeps its calls until they are answered, and repeats them in order for every new term. The id of a call is
 * an idempotency key in the agent's state, so a repeated send is queued once.
 */

import type { SendOptions } from "../agent/content.js";
import { AgentEnded, type EndReason, type ErrorCode, messageOf, RoamcastError } from "../errors.js";
import type { MessageKey } from "../wire/frames.js";
import type { ClientEvent, ClientReceipt, OutboxStatus, SharedStatus } from "./snapshots.js";

export interface SendRequest {
  type: "send";
  method: "send" | "broadcast" | "publish" | "reply" | "sendMany" | "broadcastMany" | "subscribe" | "unsubscribe";
  /** The arguments before the options. */
  values: unknown[];
  options: SendOptions & { retain?: boolean | undefined; topic?: string | undefined };
  /** When the application made the call, in Unix milliseconds. */
  time: number;
}

export interface SignOutRequest {
  type: "signOut";
  /** Between tabs, this permits erasing everything, so a sign-out that keeps the outbox has `erasesReceived` instead. */
  erase: boolean;
  erasesReceived?: boolean | undefined;
  discard?: boolean | undefined;
  leave: boolean;
  timeout: number;
  /** Whether a sign-out that is under way keeps its own timeout. */
  joins?: boolean | undefined;
  /** Names one sign-out of `Auth`, which several tabs may ask for. */
  reference?: number | undefined;
}

export type Request =
  | SendRequest
  | SignOutRequest
  | { type: "sync"; timeout: number }
  | { type: "receipt" | "settled" | "dismiss"; key: MessageKey }
  | { type: "move"; station: string }
  | { type: "expectMessages"; seconds: number }
  | { type: "receipts" | "unsent" | "flush" | "rejoin" | "subscriptions" };

export interface Call {
  /** The tab's random id, a dot, and the call's number in that tab. */
  id: string;
  /** The number of the tab's newest call. */
  newest?: number | undefined;
  request: Request;
  /** Set if an earlier term has been given the call: the announcement's `sends` at that time. */
  triedAt?: number | undefined;
  /** That of the latest sign-out that the caller knows of. A later sign-out voids the call. */
  serial?: number | undefined;
}

/** The user's latest sign-out. `serial` is its time in Unix milliseconds, always rises, and is 0 before the first. */
export interface SignOut {
  serial: number;
  isErased: boolean;
  /** The number of unsent messages that were erased. */
  discarded?: number | undefined;
  /** The numbers of unsent messages that were kept. */
  pending?: number | undefined;
  failed?: number | undefined;
  /** Whether it has erased nothing, and kept a host whose login expires. */
  expires?: boolean | undefined;
  reference?: number | undefined;
}

/** A sign-out that has begun. Times are Unix milliseconds. The client's agent may run from `since` to `until`. */
export interface SignOutIntent {
  since: number;
  until: number;
  erase: boolean;
  discard?: boolean | undefined;
  leave: boolean;
  reference?: number | undefined;
  /** Whether the status said that the key is refused or missing. The sign-out is then the user's remedy for that. */
  isRemedy?: boolean | undefined;
}

/** Return whether a sign-out has erased as much as the request asks for. */
export function fulfils({ isErased }: SignOut, { erase }: SignOutRequest): boolean {
  return isErased || !erase;
}

/** Return the seconds for which a tab may still run the client's agent. Only one that was running at `since` may do so. */
export function secondsToSend({ since, until }: Pick<SignOutIntent, "since" | "until">, tabCreatedAt: number): number {
  const now = Date.now();
  return tabCreatedAt <= since && since <= now ? Math.max(0, until - now) / 1000 : 0;
}

/** The owner sends this at every change, and in answer to `hello`. */
export interface Announcement {
  type: "announcement";
  term: string;
  status: SharedStatus;
  isVisible: boolean;
  /** Changes when receipts may have changed without a message. Null while no agent is open. */
  run: string | null;
  /** Null while the store cannot be read. */
  account: { device: string | null; signOut: SignOut; sends: number } | null;
}

/** A tab's request for the lock. The owner judges it again, because it may have changed since its announcement. */
export interface Claim {
  type: "claim";
  isSaving: boolean;
  isVisible: boolean;
}

/** Return whether the tab can save events while the owner cannot, or would reconnect sooner. */
export function outranks(tab: Claim, { status, isVisible }: Announcement): boolean {
  if (tab.isSaving !== status.saving) return tab.isSaving;
  // A browser delays the timers of a hidden page by up to a minute. That matters only while the link is down.
  return tab.isVisible && !isVisible && ["paused", "attaching", "failed"].includes(status.state);
}

export type ToOwner =
  | { type: "hello"; isSender?: boolean }
  | { type: "network" }
  | { type: "renew" }
  | Claim
  | { type: "call"; term: string; call: Call }
  | { type: "cancel"; id: string };

export type Answer = { type: "answer"; id: string; value?: unknown; error?: PackedError };

export type FromOwner =
  | Announcement
  | Answer
  | { type: "event"; event: ClientEvent }
  | { type: "receipt"; receipt: ClientReceipt }
  | { type: "unsent" }
  | { type: "released"; term: string };

/** The `Sender` that holds the lock sends this at every change, and in answer to another one's `hello`. */
type FromSender = { type: "outbox"; status: OutboxStatus };

export type TabMessage = ToOwner | FromOwner | FromSender;

/** Cloning an error would drop its class and its fields. */
interface PackedError {
  name: string;
  message: string;
  code?: ErrorCode | undefined;
  reason?: EndReason | undefined;
}

export function packError(error: unknown): PackedError {
  const { code, reason }: Partial<AgentEnded> = error instanceof RoamcastError ? error : {};
  return { name: error instanceof Error ? error.name : "Error", message: messageOf(error), code, reason };
}

export function unpackError({ name, message, code, reason }: PackedError): Error {
  if (reason) return Object.assign(new AgentEnded(reason, message), { message });
  if (code) return new RoamcastError(code, message);
  return new (name === "TypeError" ? TypeError : name === "RangeError" ? RangeError : Error)(message);
}
