/**
 * Packs: consecutive messages of one sender in one item (docs/internals/host-link.md). This agent sends none.
 *
 * The body has the size of each message's body in two bytes, followed by those bodies. The item's id, sequence number
 * and timestamp are those of the last message.
 */

import { DecodeError } from "../errors.js";
import { EMPTY } from "./bytes.js";
import { countedSize } from "./encode.js";
import { type Item, Kind } from "./frames.js";

export const PACK_MESSAGES_MAX = 128;
const PACK_BYTES_MAX = 16 << 10;
/** The `n` in a message's id exceeds its entry's by this for each later message in its pack. */
const ID_STEP = 2 ** 40;

/** The refusal of a pack also has a count, but its body is the reason. */
export const isPack = ({ count, kind }: Item) => count > 1 && kind !== Kind.refused;

const sizeAt = (body: Uint8Array, index: number) => 256 * (body[2 * index] ?? 0) + (body[2 * index + 1] ?? 0);

/** Throws DecodeError. */
export function checkPack({ kind, count, number, body, properties, isPlaceholder }: Item): void {
  if (kind > Kind.topic || number < count) throw new DecodeError("a pack has an invalid kind or number");
  if (isPlaceholder) return;
  let bytes = 0;
  for (let index = 0; index < count; index++) bytes += sizeAt(body, index);
  if (2 * count + bytes !== body.length || bytes + count * countedSize({ body: EMPTY, properties }) > PACK_BYTES_MAX) {
    throw new DecodeError(`the body is not a pack of ${count} messages and at most ${PACK_BYTES_MAX} bytes`);
  }
}

/** Return the messages of a valid pack. They share its memory. */
export function unpack(pack: Item): Item[] {
  let end = 2 * pack.count;
  return Array.from({ length: pack.count }, (_, index) => {
    const behind = pack.count - 1 - index;
    const start = end;
    end += sizeAt(pack.body, index);
    return {
      ...pack,
      n: pack.n + behind * ID_STEP,
      number: pack.number - behind,
      hlc: Math.max(0, pack.hlc - behind),
      body: pack.body.subarray(start, end),
      count: 1,
    };
  });
}
