/** Decode the frames that a station sends. */

import { DecodeError } from "../errors.js";
import { decodeText, EMPTY } from "./bytes.js";
import { decode } from "./cbor.js";
import { bytes, Elements, flag, groups, integer, list, nullable, oneOf, record, text } from "./fields.js";
import {
  BODY_BYTES_MAX,
  DOWN_FRAME_BYTES_MAX,
  type DownFrame,
  type EndedSubscription,
  type Item,
  isValue,
  Kind,
  type MessageId,
  type MessageKey,
  type Msg,
  type Properties,
  type Skipped,
  type Station,
} from "./frames.js";
import { checkPack, isPack, PACK_MESSAGES_MAX } from "./packs.js";

const SLOT_MAX = 1023;

const natural = integer(0, 2 ** 63);
const position = integer(-(2 ** 63), 2 ** 63);
const slot = integer(0, SLOT_MAX);
const counter = integer(0, 2 ** 40 - 1);
const uint32 = integer(0, 2 ** 32 - 1);
const body = bytes(0, BODY_BYTES_MAX);
const proof = bytes(0, 64);
const count = integer(1, PACK_MESSAGES_MAX);
const counters = list(counter);
/** The agent stores vectors and returns them in HELLO, which every station would refuse with a longer one. */
const vector: typeof counters = (value) => {
  const all = counters(value);
  if (all.length > SLOT_MAX + 1) throw new DecodeError("a vector has too many slots");
  return all;
};
const itemKind = oneOf(Object.values(Kind));
const liveKind = oneOf<Kind>([Kind.broadcast, Kind.mail, Kind.topic]);
const pair = record((e) => [e.next(natural), e.next(natural)] as const);
const pairs = groups((e): MessageId => [e.next(slot), e.next(counter)]);
const ended = list(record((e): EndedSubscription => [e.next(slot), e.next(counter), e.next(text)]));
const stations = list(
  record((e): Station => [e.next(text), e.next(slot), e.next(text), decodeText(e.next(bytes(40, 40)))]),
);
const grant = nullable(record((e) => ({ base: e.next(vector), past: e.next(vector), clock: e.next(natural) })));
const headers = groups((e) => [e.next(text), e.next(text)] as const);
const key = nullable(record((e): MessageKey => [e.next(text), e.next(uint32), e.next(natural)]));
const properties = nullable(
  record((e): Properties => ({ headers: Object.fromEntries(e.next(headers)), inReplyTo: e.next(key) })),
);

const item = record((e): Item => {
  const start = {
    slot: e.next(slot),
    n: e.next(counter),
    sender: e.next(text),
    incarnation32: e.next(uint32),
    number: e.next(natural),
    kind: e.next(itemKind),
    body: e.next(body),
  };
  const hasTopic = start.kind >= Kind.topic;
  const whole = {
    ...start,
    topic: hasTopic ? e.next(text) : "",
    hlc: hasTopic ? e.next(natural) : 0,
    properties: e.optional(properties, null),
    time: e.optional(natural, 0),
    expires: e.optional(natural, 0),
    isPlaceholder: e.optional(flag, false),
    count: e.optional(count, 1),
  };
  if (isPack(whole)) checkPack(whole);
  return whole;
});

function readMsg(e: Elements): Msg {
  const prev = e.next(position);
  const last = e.next(position);
  const entries = e.next(entriesWithin(prev, last));
  if (last < prev) throw new DecodeError("the frame ends before its start");
  return {
    type: "msg",
    prev,
    last,
    entries,
    skipped: e.optional(skippedWithin(prev, last), []),
    clock: e.optional(natural, 0),
  };
}

function entriesWithin(prev: number, last: number) {
  let at = prev;
  let before: Item | undefined;
  return groups((e): [number, Item] => {
    const step = e.next(natural);
    const next = e.next(item);
    const isRetained = before?.kind === Kind.sub && before.topic === next.topic && isValue(next.kind);
    at += step;
    before = next;
    if ((step === 0 && !isRetained) || at > last) throw new DecodeError("positions do not ascend within the frame");
    return [at, next];
  });
}

function skippedWithin(prev: number, last: number) {
  let at = prev;
  const reached = new Map<number, number>();
  return groups((e): Skipped => {
    at += e.next(natural);
    const origin = e.next(slot);
    const n = counter((reached.get(origin) ?? 0) + e.next(counter));
    reached.set(origin, n);
    if (at > last) throw new DecodeError("a skipped position is above the frame's last");
    return [at, origin, n];
  });
}

/** By kind. The properties of each literal are in the order of the wire. */
const READERS: Record<number, (e: Elements) => DownFrame> = {
  8: (e) => ({
    type: "welcome",
    version: e.next(pair),
    epoch: e.next(natural),
    lastNumber: e.next(natural),
    gap: e.next(flag),
    at: e.next(position),
    messageBytesMax: e.next(integer(0, BODY_BYTES_MAX)),
    windowEntries: e.next(natural),
    stations: e.next(stations),
    passed: e.next(pairs),
    absent: e.next(list(natural)),
    ended: e.next(ended),
    reading: e.next(natural),
    grant: e.optional(grant, null),
    proof: e.optional(proof, EMPTY),
    absentFrom: e.optional(natural, 0),
    lifetimes: e.optional(flag, false),
    liveDelta: e.optional(natural, 0),
    isAlone: e.optional(flag, false),
    sent: e.optional(nullable(position), null),
  }),
  9: readMsg,
  10: (e) => ({
    type: "uack",
    epoch: e.next(natural),
    lastNumber: e.next(natural),
    slot: e.next(slot),
    n: e.next(counter),
    proof: e.optional(proof, EMPTY),
  }),
  11: (e) => ({
    type: "pong",
    sent: e.next(position),
    safe: e.next(natural),
    passed: e.next(pairs),
    reading: e.optional(natural, 0),
    pages: e.optional(natural, 0),
    proof: e.optional(proof, EMPTY),
    pingMax: e.optional(natural, 0),
    stable: e.optional(vector, []),
    end: e.optional(nullable(position), null),
    query: e.optional(natural, 0),
    topics: e.optional(list(text), []),
  }),
  12: (e) => ({
    type: "wait",
    reason: e.next(text),
    station: e.next(slot),
    since: e.next(natural),
    remaining: e.optional(natural, 0),
  }),
  13: (e) => ({ type: "reset", epoch: e.next(natural), lastNumber: e.optional(natural, 0) }),
  14: (e) => ({ type: "stale", highest: e.next(natural) }),
  15: (e) => ({ type: "replaced", epoch: e.next(natural) }),
  16: (e) => ({ type: "refused", code: e.next(text), text: e.next(text) }),
  17: () => ({ type: "noSession" }),
  18: () => ({ type: "left" }),
  20: (e) => ({ type: "move", stations: e.next(stations) }),
  22: (e) => ({ type: "ask", epoch: e.next(natural) }),
  25: (e) => ({ type: "unsubscribed", epoch: e.next(natural), ended: e.next(ended), past: e.optional(vector, []) }),
  28: (e) => ({
    type: "liveMsg",
    last: e.next(position),
    id: e.next(pair),
    sender: e.next(text),
    incarnation32: e.next(uint32),
    kind: e.next(liveKind),
    topic: e.next(text),
    left: e.next(natural),
    at: e.next(natural),
    body: e.next(body),
    past: e.optional(vector, []),
    clock: e.optional(natural, 0),
    properties: e.optional(properties, null),
  }),
  29: (e) => ({ type: "liveRefused", code: e.next(text), text: e.next(text), tag: e.next(natural) }),
  92: (e) => ({
    type: "fragment",
    offset: e.next(natural),
    total: e.next(integer(1, DOWN_FRAME_BYTES_MAX)),
    data: e.next(bytes(1, 4096)),
    tag: e.optional(natural, 0),
  }),
  93: (e) => ({
    type: "linkOptions",
    windowBytes: e.next(natural),
    runs: e.optional(flag, false),
    properties: e.optional(flag, false),
  }),
  94: () => ({ type: "progress" }),
  95: (e) => ({
    type: "rejected",
    epoch: e.next(natural),
    number: e.next(natural),
    slot: e.next(slot),
    n: e.next(counter),
    reason: e.next(text),
  }),
  99: (e) => ({
    type: "retainedPage",
    page: e.next(natural),
    entries: e.next(list(record((entry): [number, Item] => [entry.next(natural), entry.next(item)]))),
    isLast: e.next(flag),
  }),
};

/** Return the frame, or null for a kind of a later version. Throws DecodeError. */
export function decodeDown(encoded: Uint8Array): DownFrame | null {
  const elements = new Elements(decode(encoded));
  return READERS[elements.next(natural)]?.(elements) ?? null;
}
