/**
 * The subset of CBOR (RFC 8949) in transport/wire.cddl, and maps with text keys for the agent's state.
 *
 * Integers are read as numbers, which are exact up to 2^53. Stations assign no larger value that an agent returns.
 */

import { DecodeError } from "../errors.js";
import { bigEndian, concat, decodeText, encodeText, equal } from "./bytes.js";

const [UNSIGNED, NEGATIVE, BYTES, TEXT, ARRAY, MAP, SIMPLE] = [0, 1, 2, 3, 4, 5, 7];
const [FALSE, TRUE, NULL] = [20, 21, 22];
const DEPTH_MAX = 12;

/** An unsigned integer that needs all 64 bits. */
export class Uint64 {
  constructor(
    readonly high: number,
    readonly low: number,
  ) {}
}

export function encode(value: unknown): Uint8Array {
  const parts: ArrayLike<number>[] = [];
  write(value, parts);
  return concat(parts);
}

function write(value: unknown, parts: ArrayLike<number>[]): void {
  if (typeof value === "number" && Number.isInteger(value)) {
    parts.push(value < 0 ? head(NEGATIVE, -1 - value) : head(UNSIGNED, value));
  } else if (typeof value === "string") {
    const bytes = encodeText(value);
    parts.push(head(TEXT, bytes.length), bytes);
  } else if (value === null || typeof value === "boolean") {
    parts.push(head(SIMPLE, value === null ? NULL : value ? TRUE : FALSE));
  } else if (value instanceof Uint8Array) {
    parts.push(head(BYTES, value.length), value);
  } else if (value instanceof Uint64) {
    if (value.high) parts.push(Uint8Array.of(27), bigEndian(value.high, 4), bigEndian(value.low, 4));
    else write(value.low, parts);
  } else if (Array.isArray(value)) {
    parts.push(head(ARRAY, value.length));
    for (const element of value) write(element, parts);
  } else if (typeof value === "object") {
    const entries = Object.entries(value);
    parts.push(head(MAP, entries.length));
    for (const entry of entries) for (const half of entry) write(half, parts);
  } else {
    throw new TypeError(`cannot encode ${String(value)}`);
  }
}

/** A plain array costs much less to create than a typed one, and every flush encodes all cells of the state. */
function head(major: number, argument: number): number[] {
  if (argument < 24) return [(major << 5) | argument];
  const width = argument < 2 ** 8 ? 0 : argument < 2 ** 16 ? 1 : argument < 2 ** 32 ? 2 : 3;
  const bytes = [(major << 5) | (24 + width)];
  for (let shift = (8 << width) - 8; shift >= 0; shift -= 8) bytes.push(Math.floor(argument / 2 ** shift) % 256);
  return bytes;
}

/** Decode exactly one value. Byte strings are copied. Throws DecodeError. */
export function decode(bytes: Uint8Array): unknown {
  let at = 0;

  function take(size: number): Uint8Array {
    if (size > bytes.length - at) throw new DecodeError("the data ends inside a value");
    at += size;
    return bytes.subarray(at - size, at);
  }

  function readUnsigned(size: number): number {
    if (size > bytes.length - at) throw new DecodeError("the data ends inside a value");
    let value = 0;
    for (const end = at + size; at < end; at++) value = value * 256 + (bytes[at] ?? 0);
    return value;
  }

  function readArgument(info: number): number {
    if (info < 24) return info;
    if (info > 27) throw new DecodeError("an indefinite length");
    const size = 1 << (info - 24);
    const argument = readUnsigned(size);
    if (argument < (size === 1 ? 24 : 2 ** (4 * size)))
      throw new DecodeError("an integer that is not in its shortest form");
    return argument;
  }

  function readMany(count: number, depth: number): unknown[] {
    if (depth >= DEPTH_MAX) throw new DecodeError("values are nested too deeply");
    const values = [];
    while (values.length < count) values.push(read(depth + 1));
    return values;
  }

  function read(depth: number): unknown {
    const first = readUnsigned(1);
    const major = first >> 5;
    const info = first & 31;
    if (major === SIMPLE && info >= FALSE && info <= NULL) return info === NULL ? null : info === TRUE;
    if (major > MAP) throw new DecodeError("a tag or a float");
    const argument = readArgument(info);
    if (major === UNSIGNED) return argument;
    if (major === NEGATIVE) return -1 - argument;
    if (major === BYTES) return new Uint8Array(take(argument));
    if (major === TEXT) return validText(take(argument));
    return major === ARRAY ? readMany(argument, depth) : objectOf(readMany(2 * argument, depth));
  }

  const value = read(0);
  if (at < bytes.length) throw new DecodeError("bytes after the value");
  return value;
}

function validText(bytes: Uint8Array): string {
  const text = decodeText(bytes);
  if (text.includes("\ufffd") && !equal(encodeText(text), bytes)) throw new DecodeError("text that is not UTF-8");
  return text;
}

function objectOf(flat: unknown[]): object {
  const entries = [];
  for (let at = 0; at < flat.length; at += 2) {
    if (typeof flat[at] !== "string") throw new DecodeError("a key that is not text");
    entries.push([flat[at], flat[at + 1]]);
  }
  return Object.fromEntries(entries);
}
