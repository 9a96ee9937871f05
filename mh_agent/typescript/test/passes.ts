/** Credentials with a pass. A scripted station checks no signature. */

import { bigEndian, concat, readBigEndian } from "../src/wire/bytes.js";
import { PORTABLE, type Primitives } from "../src/wire/primitives.js";
import { filled } from "./recording.js";

/** Return a pass from `issued` to `until`, in Unix seconds. */
export function passOf(issued: number, until: number): Uint8Array {
  return concat([bigEndian(1, 2), bigEndian(Math.floor(issued), 8), bigEndian(Math.floor(until), 8), filled(64, 9)]);
}

export const endOf = (pass: Uint8Array | undefined) => readBigEndian(pass?.subarray(10, 18) ?? new Uint8Array());

export function withPass(credential: string, pass: Uint8Array): string {
  return `pass = "${Buffer.from(pass).toString("hex")}"\n${credential}`;
}

/** The scripted handshake's random bytes, but with a high jitter. A lapsed host would otherwise redial thrice a second. */
export const withLongPauses = (size: number) => filled(size, size === 4 ? 240 : 3);

const products = new Map<string, Uint8Array>();

/** The option `crypto` for a host that redials often. Scripted handshakes have the same keys, so their work is reused. */
export const CACHED_CRYPTO: Partial<Primitives> = {
  crypto_scalarmult: (scalar, point) => {
    const key = `${scalar}/${point}`;
    if (!products.has(key)) products.set(key, PORTABLE.crypto_scalarmult(scalar, point));
    return (products.get(key) as Uint8Array).slice();
  },
};
