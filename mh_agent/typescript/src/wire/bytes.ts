/** Byte strings. Some versions of Hermes lack TextDecoder, TextEncoder or btoa, and so may a test runner. */

import { utf8fromStringLoose, utf8toStringLoose } from "@exodus/bytes/utf8.js";
import { base64urlnopad } from "@scure/base";
import CRC32 from "crc-32";

export const EMPTY: Uint8Array = new Uint8Array(0);

export function concat(parts: readonly ArrayLike<number>[]): Uint8Array {
  const whole = new Uint8Array(parts.reduce((size, part) => size + part.length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

/** Compare in variable time: not for secrets. */
export function equal(a: ArrayLike<number>, b: ArrayLike<number>): boolean {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}

/** Return one byte for each character. */
export function latin1(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at);
  return bytes;
}

export function readBigEndian(bytes: Uint8Array): number {
  return bytes.reduce((value, byte) => value * 256 + byte, 0);
}

export function bigEndian(value: number, size: number): Uint8Array {
  const bytes = new Uint8Array(size);
  for (let at = size - 1, rest = value; at >= 0; at--, rest = Math.floor(rest / 256)) bytes[at] = rest % 256;
  return bytes;
}

/** Encode as UTF-8. A lone surrogate becomes U+FFFD. */
export const encodeText: (text: string) => Uint8Array = utf8fromStringLoose;

/** Decode UTF-8 as TextDecoder does, with U+FFFD for invalid bytes, but keep a byte order mark. */
export function decodeText(bytes: Uint8Array): string {
  return utf8toStringLoose(bytes instanceof Uint8Array ? bytes : new Uint8Array(bytes)); // jsdom is another realm
}

/** Encode as base64url without padding. */
export const base64url: (bytes: Uint8Array) => string = base64urlnopad.encode;

/** Return zlib's CRC-32, continued from `before`. */
export function crc32(bytes: Uint8Array, before = 0): number {
  return CRC32.buf(bytes, before) >>> 0;
}
