/** Byte strings. Some versions of Hermes lack TextDecoder, TextEncoder or btoa, and so may a test runner. */

export const EMPTY: Uint8Array = new Uint8Array(0);

export function concat(parts: readonly Uint8Array[]): Uint8Array {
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

declare const TextEncoder: new () => { encode(text: string): Uint8Array };
declare const TextDecoder: new (label: string, options: object) => { decode(bytes: Uint8Array): string };

/** Shorter texts are converted faster than the platform is called. */
const NATIVE_MIN = 64;
/** The characters that one call turns into a string; engines limit the number of arguments. */
const CHUNK = 4096;
const NOT_ASCII = /[\u0080-\uffff]/;

/** Return the platform's codec if it exists and is correct. Some polyfills fail at invalid input. */
function ifCorrect<T>(create: () => T, isCorrect: (codec: T) => boolean): T | null {
  try {
    const codec = create();
    return isCorrect(codec) ? codec : null;
  } catch {
    return null;
  }
}

const ENCODER = ifCorrect(
  () => new TextEncoder(),
  (encoder) => equal(encoder.encode("\0\ud800é\u{10000}"), latin1("\0\xef\xbf\xbd\xc3\xa9\xf0\x90\x80\x80")),
);
const DECODER = ifCorrect(
  () => new TextDecoder("utf-8", { ignoreBOM: true }),
  (decoder) => decoder.decode(latin1("-\xef\xbb\xbf\0\xed\xa0\xc3\xa9").subarray(1)) === "\ufeff\0\ufffd\ufffdé",
);

/** Encode as UTF-8. A lone surrogate becomes U+FFFD. */
export function encodeText(text: string): Uint8Array {
  if (!ENCODER || text.length < NATIVE_MIN) return encodePortably(text);
  const bytes = ENCODER.encode(text);
  return bytes.constructor === Uint8Array ? bytes : new Uint8Array(bytes); // Jest's comes from another realm
}

/** Decode UTF-8 as TextDecoder does, with U+FFFD for invalid bytes, but keep a byte order mark. */
export function decodeText(bytes: Uint8Array): string {
  return DECODER && bytes.length >= NATIVE_MIN ? DECODER.decode(bytes) : decodePortably(bytes);
}

export function encodePortably(text: string): Uint8Array {
  if (!NOT_ASCII.test(text)) return latin1(text);
  const bytes = new Uint8Array(3 * text.length);
  let size = 0;
  for (let at = 0; at < text.length; at++) {
    let point = text.codePointAt(at) ?? 0;
    if (point > 0xffff) at++;
    if (point >= 0xd800 && point <= 0xdfff) point = 0xfffd;
    const following = point < 0x80 ? 0 : point < 0x800 ? 1 : point < 0x10000 ? 2 : 3;
    bytes[size++] = following ? (0xff80 >> following) | (point >> (6 * following)) : point;
    for (let i = following - 1; i >= 0; i--) bytes[size++] = 0x80 | ((point >> (6 * i)) & 0x3f);
  }
  return bytes.slice(0, size);
}

export function decodePortably(bytes: Uint8Array): string {
  let text = "";
  for (let at = 0; at < bytes.length; ) {
    const points: number[] = [];
    at = decodeChunk(bytes, at, points);
    text += String.fromCodePoint.apply(null, points);
  }
  return text;
}

/** Decode the characters that begin in the chunk at `start`, and return the position after them. */
function decodeChunk(bytes: Uint8Array, start: number, points: number[]): number {
  const end = Math.min(start + CHUNK, bytes.length);
  let at = start;
  for (let count = 0; at < end; count++) {
    const lead = bytes[at++] ?? 0;
    points[count] = lead;
    if (lead < 0x80) continue;
    let missing = lead < 0xc2 ? -1 : lead < 0xe0 ? 1 : lead < 0xf0 ? 2 : lead < 0xf5 ? 3 : -1;
    let point = missing > 0 ? lead & (0x3f >> missing) : lead;
    // The range of the second byte excludes overlong forms, surrogates, and values above U+10FFFF.
    let lowest = lead === 0xe0 ? 0xa0 : lead === 0xf0 ? 0x90 : 0x80;
    let highest = lead === 0xed ? 0x9f : lead === 0xf4 ? 0x8f : 0xbf;
    for (; missing > 0; missing--, at++, lowest = 0x80, highest = 0xbf) {
      const byte = bytes[at] ?? 0;
      if (byte < lowest || byte > highest) break;
      point = (point << 6) | (byte & 0x3f);
    }
    points[count] = missing ? 0xfffd : point;
  }
  return at;
}

const BASE64URL = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/** Encode as base64url without padding. */
export function base64url(bytes: Uint8Array): string {
  let text = "";
  for (let bit = 0; bit < 8 * bytes.length; bit += 6) {
    const pair = ((bytes[bit >> 3] ?? 0) << 8) | (bytes[(bit >> 3) + 1] ?? 0);
    text += BASE64URL.charAt((pair >> (10 - (bit & 7))) & 63);
  }
  return text;
}

const CRC_TABLE = Uint32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? 0xedb88320 ^ (crc >>> 1) : crc >>> 1;
  return crc;
});

/** Return zlib's CRC-32, continued from `before`. */
export function crc32(bytes: Uint8Array, before = 0): number {
  let crc = ~before;
  for (const byte of bytes) crc = (CRC_TABLE[(crc ^ byte) & 255] ?? 0) ^ (crc >>> 8);
  return ~crc >>> 0;
}
