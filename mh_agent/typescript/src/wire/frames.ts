/** The frames of the host link. transport/wire.cddl explains every field. Times are microseconds. */

import type { Uint64 } from "./cbor.js";

export const VERSION = [1, 8] as const;
export const DOWN_FRAME_BYTES_MAX = 436_240;
export const BODY_BYTES_MAX = 256 << 10;
export const LIVE_BYTES_MAX = 64 << 10;
/** `Welcome.at` in the first session of an incarnation that replaces an older one. */
export const JOINED_AT = -(2 ** 32);

export const Kind = {
  broadcast: 0,
  mail: 1,
  refused: 2,
  topic: 8,
  retained: 9,
  clear: 10,
  sub: 11,
  unsub: 12,
  nosub: 13,
  online: 14,
  offline: 15,
} as const;
export type Kind = (typeof Kind)[keyof typeof Kind];

export const isMessage = (kind: Kind) => kind <= Kind.clear && kind !== Kind.refused;
export const isSubscription = (kind: Kind) => kind >= Kind.sub && kind <= Kind.nosub;
export const isPresence = (kind: Kind) => kind >= Kind.online;
/** Whether an item of this kind can be a topic's retained message. */
export const isValue = (kind: Kind) => kind === Kind.retained || isPresence(kind);

/** The slot of the station that accepted a message, and its number there. */
export type MessageId = readonly [slot: number, n: number];
/** A message's identity, which is the same at every host and in its sender's receipt. */
export type MessageKey = readonly [sender: string, incarnation32: number, number: number];
/** One counter for each slot. A missing tail is 0. */
export type Vector = readonly number[];
/** `key` is the CURVE public key in Z85. */
export type Station = readonly [id: string, slot: number, endpoint: string, key: string];
export type EndedSubscription = readonly [slot: number, n: number, topic: string];
export type Skipped = readonly [position: number, slot: number, n: number];

export interface Properties {
  headers: Record<string, string>;
  inReplyTo: MessageKey | null;
}

export interface Content {
  body: Uint8Array;
  properties: Properties | null;
}

export interface Item extends Content {
  slot: number;
  n: number;
  sender: string;
  incarnation32: number;
  number: number;
  kind: Kind;
  topic: string;
  hlc: number;
  time: number;
  expires: number;
  isPlaceholder: boolean;
  /** The number of messages that it stands for; see packs.ts. */
  count: number;
}

export interface ResumeToken {
  acked: Vector;
  given: Vector;
  past: Vector;
}

export interface Grant {
  base: Vector;
  past: Vector;
  clock: number;
}

export interface Hello {
  type: "hello";
  version: readonly [number, number];
  name: string;
  incarnation: Uint64;
  ephemeral: boolean;
  epoch: number;
  last: number;
  lastEpoch: number;
  cursor: number;
  firstUnacked: number;
  pingS: number;
  token: ResumeToken | null;
  retained: readonly [number: number, after: number];
  proof: Uint8Array;
  unchangedFrom: number;
  sentTo: Vector;
  /** The pass of a login that expires; empty if there is none. */
  login: Uint8Array;
}

interface Durable extends Content {
  epoch: number;
  number: number;
  cursor: number;
  lifetime: number;
  arrival: number;
}

export interface LiveData extends Content {
  type: "liveData";
  epoch: number;
  number: number;
  to: string | null;
  isTopic: boolean;
  deadline: number;
  tag: number;
  arrival: number;
}

export interface Fragment {
  type: "fragment";
  offset: number;
  total: number;
  data: Uint8Array;
  tag: number;
}

export type UpFrame =
  | Hello
  | LiveData
  | Fragment
  | ({ type: "data"; to: string | null } & Durable)
  | ({ type: "topicData"; kind: Kind; topic: string; timestamp: number } & Durable)
  | { type: "ack"; epoch: number; cursor: number; acked: Vector }
  | { type: "ping"; epoch: number; cursor: number; acked: Vector; query: number; login: Uint8Array }
  | { type: "detach" | "leave" | "heard"; epoch: number }
  | { type: "seen"; epoch: number; seen: MessageId[]; ack: number; highestSent: number; stored: number[] }
  | { type: "liveFlow"; paused: boolean }
  | { type: "retainedAck"; epoch: number; page: number };

export interface Welcome {
  type: "welcome";
  version: readonly [number, number];
  epoch: number;
  lastNumber: number;
  gap: boolean;
  at: number;
  messageBytesMax: number;
  windowEntries: number;
  stations: Station[];
  passed: MessageId[];
  absent: number[];
  ended: EndedSubscription[];
  reading: number;
  grant: Grant | null;
  proof: Uint8Array;
  absentFrom: number;
  lifetimes: boolean;
  liveDelta: number;
  isAlone: boolean;
  /** The last position of the MSG frames that accompany it; null if there are none, or it is not stated. */
  sent: number | null;
}

/** The positions in `entries` and `skipped`, and the numbers in `skipped`, are absolute. */
export interface Msg {
  type: "msg";
  prev: number;
  last: number;
  entries: [position: number, item: Item][];
  skipped: Skipped[];
  clock: number;
}

export interface Uack {
  type: "uack";
  epoch: number;
  lastNumber: number;
  slot: number;
  n: number;
  proof: Uint8Array;
}

export interface Pong {
  type: "pong";
  sent: number;
  safe: number;
  passed: MessageId[];
  reading: number;
  pages: number;
  proof: Uint8Array;
  pingMax: number;
  stable: Vector;
  end: number | null;
  query: number;
  topics: string[];
}

export interface Wait {
  type: "wait";
  reason: string;
  station: number;
  since: number;
  remaining: number;
}

export interface LiveMsg extends Content {
  type: "liveMsg";
  last: number;
  id: readonly [stamp: number, slot: number];
  sender: string;
  incarnation32: number;
  kind: Kind;
  topic: string;
  left: number;
  at: number;
  past: Vector;
  clock: number;
}

export interface LinkOptions {
  type: "linkOptions";
  windowBytes: number;
  runs: boolean;
  properties: boolean;
}

export interface RetainedPage {
  type: "retainedPage";
  page: number;
  entries: [owner: number, item: Item][];
  isLast: boolean;
}

export type DownFrame =
  | Welcome
  | Msg
  | Uack
  | Pong
  | Wait
  | LiveMsg
  | LinkOptions
  | RetainedPage
  | Fragment
  | { type: "reset"; epoch: number; lastNumber: number }
  | { type: "stale"; highest: number }
  | { type: "replaced" | "ask"; epoch: number }
  | { type: "refused"; code: string; text: string }
  | { type: "noSession" | "left" | "progress" }
  | { type: "move"; stations: Station[] }
  | { type: "unsubscribed"; epoch: number; ended: EndedSubscription[]; past: Vector }
  | { type: "liveRefused"; code: string; text: string; tag: number }
  | { type: "rejected"; epoch: number; number: number; slot: number; n: number; reason: string };
