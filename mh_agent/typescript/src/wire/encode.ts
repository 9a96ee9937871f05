/** Encode the frames that an agent sends. */

import { equal, latin1 } from "./bytes.js";
import { encode } from "./cbor.js";
import type { Content, Properties, UpFrame } from "./frames.js";

/** Stations put this before a body that has properties, or that starts with it. */
const MARKER = latin1("\xc1\x9e\x52\x43\xf7\x68\x0b\xd4");

export function encodeUp(frame: UpFrame): Uint8Array {
  return encode(elementsOf(frame));
}

/** Return the size that counts towards the limits on a body. */
export function countedSize({ body, properties }: Content): number {
  if (properties) return body.length + encode(plain(properties)).length + 10;
  return body.length + (equal(body.subarray(0, MARKER.length), MARKER) ? 10 : 0);
}

function elementsOf(f: UpFrame): unknown[] {
  switch (f.type) {
    case "hello": {
      const token = f.token && [f.token.acked, f.token.given, f.token.past];
      const start = [1, f.version, f.name, f.incarnation, f.ephemeral, f.epoch, f.last, f.lastEpoch, f.cursor];
      const added = trimmed(f.proof, f.unchangedFrom, f.sentTo, f.login);
      const retained = added.length || f.retained[0] ? f.retained : null;
      return [...start, f.firstUnacked, f.pingS, ...trimmed(token, retained), ...added];
    }
    case "ack":
      return [2, f.epoch, f.cursor, ...trimmed(f.acked)];
    case "data":
      return [3, f.epoch, f.number, f.cursor, f.to, f.body, ...trimmed(plain(f.properties), f.lifetime, f.arrival)];
    case "ping":
      return [4, f.epoch, f.cursor, ...trimmed(f.acked, f.query, f.login)];
    case "detach":
      return [5, f.epoch];
    case "leave":
      return [6, f.epoch];
    case "seen":
      return [21, f.epoch, f.seen.flat(), f.ack, f.highestSent, f.stored];
    case "topicData": {
      const added = trimmed(f.timestamp, plain(f.properties), f.lifetime, f.arrival);
      return [24, f.epoch, f.number, f.cursor, f.kind, f.topic, f.body, ...added];
    }
    case "heard":
      return [26, f.epoch];
    case "liveData":
      return [
        27,
        f.epoch,
        f.number,
        f.to,
        f.isTopic,
        f.deadline,
        f.body,
        f.tag,
        ...trimmed(plain(f.properties), f.arrival),
      ];
    case "fragment":
      return [90, f.offset, f.total, f.data, ...trimmed(f.tag)];
    case "liveFlow":
      return [91, f.paused];
    case "retainedAck":
      return [98, f.epoch, f.page];
  }
}

function plain(properties: Properties | null): unknown[] | null {
  return properties && [Object.entries(properties.headers).flat(), properties.inReplyTo];
}

/** Omit optional elements from the end while they are null, empty or 0. */
function trimmed(...optional: (number | ArrayLike<unknown> | null)[]): unknown[] {
  const isUsed = optional.map((value) => Boolean(typeof value === "number" ? value : value?.length));
  return optional.slice(0, isUsed.lastIndexOf(true) + 1);
}
