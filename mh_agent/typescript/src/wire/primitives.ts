/** The costly operations of CurveZMQ, in JavaScript or by an application's native library. */

import { xsalsa20poly1305 } from "@noble/ciphers/salsa.js";
import { x25519 } from "@noble/curves/ed25519.js";
import { messageOf, RoamcastError } from "../errors.js";
import { base64url, equal } from "./bytes.js";

/** These have the names and arguments of libsodium.js, so a library with that interface can be passed as it is. */
export interface Primitives {
  /** X25519. */
  crypto_scalarmult(secretKey: Uint8Array, publicKey: Uint8Array): Uint8Array;
  /** XSalsa20-Poly1305. The result starts with the authenticator. */
  crypto_secretbox_easy(plain: Uint8Array, nonce: Uint8Array, key: Uint8Array): Uint8Array;
  /** Throws or returns null if the box is not authentic. */
  crypto_secretbox_open_easy(box: Uint8Array, nonce: Uint8Array, key: Uint8Array): Uint8Array | null;
}

export const BASE_POINT: Uint8Array = x25519.GuBytes;

export const PORTABLE: Primitives = {
  crypto_scalarmult: (secretKey, publicKey) => x25519.scalarMult(secretKey, publicKey),
  crypto_secretbox_easy: (plain, nonce, key) => xsalsa20poly1305(key, nonce).encrypt(plain),
  crypto_secretbox_open_easy: (box, nonce, key) => xsalsa20poly1305(key, nonce).decrypt(box),
};

const filled = (size: number, byte: number) => new Uint8Array(size).fill(byte);
const sample = (all: Primitives) => all.crypto_secretbox_easy(filled(8, 1), filled(24, 2), filled(32, 3));

/** Each returns whether its function gives known answers. A wrong one would otherwise look like a bad network. */
const CHECKS: Record<keyof Primitives, (all: Primitives) => boolean> = {
  crypto_scalarmult: (all) =>
    base64url(all.crypto_scalarmult(filled(32, 1), BASE_POINT)) === "pOCSkrZRwni5dyxWn1-puxPZBrRqtoyd-dwrRAn4ogk",
  crypto_secretbox_easy: (all) => equal(sample(all), sample(PORTABLE)),
  crypto_secretbox_open_easy: (all) => {
    const openWith = (key: number) => openBox(all, sample(PORTABLE), filled(24, 2), filled(32, key));
    return equal(openWith(3) ?? [], filled(8, 1)) && !openWith(4);
  },
};

/** Return the content of a box, or null if it is not authentic. */
export function openBox(all: Primitives, box: Uint8Array, nonce: Uint8Array, key: Uint8Array): Uint8Array | null {
  try {
    return all.crypto_secretbox_open_easy(box, nonce, key);
  } catch {
    return null;
  }
}

/** Check the application's functions, and complete them with the portable ones. */
export function primitivesOf(native: Partial<Primitives> | undefined): Primitives {
  if (native === undefined) return PORTABLE;
  const names = Object.keys(CHECKS) as (keyof Primitives)[];
  const given = names.filter((name) => typeof native?.[name] === "function");
  if (!given.length) throw new TypeError(`crypto has none of ${names.join(", ")}; wait until its library is ready`);
  const all = { ...PORTABLE };
  for (const name of given) {
    // A native binding may read the whole buffer behind a view, and may return a Buffer. Copies avoid both.
    all[name] = (...inputs: Uint8Array[]) => {
      const whole = inputs.map((input) => (input.length === input.buffer.byteLength ? input : new Uint8Array(input)));
      const output: unknown = Reflect.apply(native[name] as () => unknown, native, whole);
      if (!ArrayBuffer.isView(output)) throw new Error("it returns no bytes");
      return new Uint8Array(output as Uint8Array);
    };
    try {
      if (!CHECKS[name](all)) throw new Error("its result differs from libsodium's");
    } catch (error) {
      const text = `crypto.${name} cannot be used: ${messageOf(error)}; correct it, or leave it out`;
      throw new RoamcastError("platform", text, { cause: error });
    }
  }
  return all;
}
