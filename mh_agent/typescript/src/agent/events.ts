/** The events that an application receives, and their conversion from the core's deliveries. */

import type { Buffered, Delivery } from "../core/inbox.js";
import { SECOND } from "../core/settings.js";
import { decodeText } from "../wire/bytes.js";
import {
  type Item,
  isPresence,
  isSubscription,
  Kind,
  type LiveMsg,
  type MessageId,
  type MessageKey,
} from "../wire/frames.js";

interface Acknowledgeable {
  /** Whether the application may have been given this event before, without acknowledging it. */
  readonly redelivered: boolean;
  /** Acknowledge only this event, at any time. Resolves when that is durable. Repeating it is harmless. */
  ack(): Promise<void>;
}

interface WithBody extends Acknowledgeable {
  readonly sender: string;
  readonly body: Uint8Array;
  /** The body as UTF-8, with U+FFFD for invalid bytes. */
  readonly text: string;
  /** Whether it is a direct message to this host. */
  readonly mail: boolean;
  readonly topic: string | null;
  readonly headers: Readonly<Record<string, string>>;
  /** The `key` of the message that this one answers. */
  readonly inReplyTo: MessageKey | null;
}

/** A durable message: a broadcast, a direct message, or a message on a topic. */
export interface Message extends WithBody {
  readonly type: "message";
  /** Whether this host sent it. A sender receives its own broadcasts, in their place in the order. */
  readonly own: boolean;
  readonly id: MessageId;
  readonly key: MessageKey;
  /** Whether it was delivered because this host subscribed. It may be older than earlier events. */
  readonly retained: boolean;
  /** On a topic, the message with the largest stamp is the newest at every host. */
  readonly stamp: readonly [clock: number, slot: number];
  /** When a station accepted it, and when its `ttl` ends, in Unix seconds by that station's clock. */
  readonly time: number | null;
  readonly expiresAt: number | null;
}

/** A message with a deadline. It is delivered at most once, and needs no acknowledgement. */
export interface Live extends WithBody {
  readonly type: "live";
  readonly id: readonly [stamp: number, slot: number];
}

/** A change of one of this host's subscriptions. `ended` with an empty topic means all of them. */
export interface Subscription extends Acknowledgeable {
  readonly type: "subscription";
  readonly topic: string;
  readonly state: "subscribed" | "unsubscribed" | "refused" | "ended";
  readonly reason: string;
}

/** A host has attached or gone away. */
export interface Presence extends Acknowledgeable {
  readonly type: "presence";
  readonly host: string;
  readonly online: boolean;
  /** The host's count of its attempts to attach. */
  readonly attempt: number;
  readonly retained: boolean;
  readonly stamp: readonly [clock: number, slot: number];
}

/** Messages for this host were discarded at this point in the stream. */
export interface Discontinuity extends Acknowledgeable {
  readonly type: "discontinuity";
}

/** The state was lost or rolled back. The host continues as a new incarnation, and keeps its subscriptions. */
export interface StateLost extends Acknowledgeable {
  readonly type: "state-lost";
}

export type AgentEvent = Message | Live | Subscription | Presence | Discontinuity | StateLost;

/** Return the topic that reports a host's presence, or with `"*"` that of all hosts. */
export function presenceTopic(host: string): string {
  return `$presence/${host}`;
}

export function eventOf(delivery: Delivery, common: Acknowledgeable): AgentEvent {
  if (delivery.type === "item") return eventOfItem(delivery, common);
  if (delivery.type === "live")
    return withBody(delivery.frame, { type: "live", id: delivery.frame.id, ...common } as const);
  const { type, topic } = delivery.notice;
  if (type !== "ended") return { type, ...common };
  return {
    type: "subscription",
    topic,
    state: "ended",
    reason: "any messages that had not yet arrived are discarded",
    ...common,
  };
}

function eventOfItem({ item, entry, isOwn }: Buffered, common: Acknowledgeable): AgentEvent {
  const { kind, sender, number } = item;
  if (isSubscription(kind)) {
    const state = kind === Kind.sub ? "subscribed" : kind === Kind.unsub ? "unsubscribed" : "refused";
    return { type: "subscription", topic: item.topic, state, reason: decodeText(item.body), ...common };
  }
  const value = { retained: entry.isRetained, stamp: [item.hlc, item.slot], ...common } as const;
  if (isPresence(kind))
    return { type: "presence", host: sender, online: kind === Kind.online, attempt: number, ...value };
  return withBody(item, {
    type: "message",
    own: isOwn,
    id: [item.slot, item.n],
    key: [sender, item.incarnation32, number],
    time: item.time / SECOND || null,
    expiresAt: item.expires / SECOND || null,
    ...value,
  } as const);
}

/** The application gets copies. It may change or transfer them, and the agent may have to park the originals later. */
function withBody<T extends Acknowledgeable>(
  { sender, body, kind, topic, properties }: Item | LiveMsg,
  rest: T,
): T & WithBody {
  const event = {
    ...rest,
    sender,
    body: body.slice(),
    mail: kind === Kind.mail,
    topic: topic || null,
    headers: { ...properties?.headers },
    inReplyTo: properties?.inReplyTo ? [...properties.inReplyTo] : null,
  };
  let text: string | undefined;
  return Object.defineProperty(event, "text", { enumerable: true, get: () => (text ??= decodeText(body)) }) as T &
    WithBody;
}
