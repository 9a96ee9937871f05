/** The parts that are the same on every platform. `openAgent` serves platforms without an entry point of their own. */

export type { Agent, Drain } from "./agent/agent.js";
export type { CredentialAnswer, CredentialSource } from "./agent/backend.js";
export type { Body, DurableOptions, SendOptions } from "./agent/content.js";
export { generateKeys } from "./agent/credential.js";
export type { AgentEvent, Discontinuity, Live, Message, Presence, StateLost, Subscription } from "./agent/events.js";
export { presenceTopic } from "./agent/events.js";
export { type AgentOptions, openAgent } from "./agent/open.js";
export type { Platform, ServiceOptions, Socket, Store } from "./agent/platform.js";
export type { Receipt } from "./agent/receipts.js";
export type { Status } from "./agent/status.js";
export type { Timers } from "./agent/timers.js";
export type { UnsentMessage } from "./agent/unsent.js";
export type { WaitOptions } from "./agent/waiting.js";
export type { Auth, AuthOptions, SignOutResult } from "./auth/auth.js";
export type { AuthStatus, Login, UserOutbox } from "./auth/status.js";
export type { Client, RequestOptions, SignOutOptions } from "./client/client.js";
export type { BatchHandler, EventHandler } from "./client/handlers.js";
export type { Adoption, ClientOptions, EnrolRequest } from "./client/options.js";
export type { Revocation } from "./client/revocation.js";
export type { ClientEvent, ClientMessage, ClientReceipt, ClientStatus, OutboxStatus } from "./client/snapshots.js";
export type { UnsentList } from "./client/unsent-view.js";
export type { ReceiptState } from "./core/context.js";
export type { Settings } from "./core/settings.js";
export type { Changes, Records } from "./core/state.js";
export { AgentEnded, type EndReason, type ErrorCode, RoamcastError, SignInRequired } from "./errors.js";
export type { MessageId, MessageKey } from "./wire/frames.js";
export type { Primitives } from "./wire/primitives.js";
