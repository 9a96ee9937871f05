/** The credential that `mss-station hosts enrol` writes, and keys that are made on the device. */

import { hexToBytes } from "@noble/hashes/utils.js";
import { parse } from "smol-toml";
import { RoamcastError } from "../errors.js";
import { EMPTY } from "../wire/bytes.js";
import { type KeyPair, keyPairOf } from "../wire/curve.js";
import type { Station } from "../wire/frames.js";
import { PORTABLE } from "../wire/primitives.js";
import { decodeKey, encodeKey } from "../wire/z85.js";
import { type ServiceOptions, servicesOf } from "./platform.js";

const RELAY_URL = /^wss?:\/\/(\[[0-9a-f:.]+\]|[\w.-]+)(:\d+)?(\/[\w.~%+=@-]+)*$/i;
const PASS = /^[0-9a-f]{164}$/;

/** What a renewal must not change. `publicKey` is in Z85. */
export interface Holder {
  group: string;
  name: string;
  publicKey: string;
}

export interface Credential {
  group: string;
  name: string;
  keys: KeyPair;
  last: number;
  stations: Station[];
  relays: string[];
  /** The pass of a login that expires; empty if there is none. */
  login: Uint8Array;
}

/** Return a key pair in Z85. Enrol the host with `publicKey`, and pass `secretKey` to `open`. */
export function generateKeys(options: ServiceOptions = {}): { publicKey: string; secretKey: string } {
  const { randomBytes, primitives } = servicesOf(options);
  const { publicKey, secretKey } = keyPairOf(randomBytes(32), primitives);
  return { publicKey: encodeKey(publicKey), secretKey: encodeKey(secretKey) };
}

/** Throws RoamcastError. No message shows a part of the text, which holds a secret. */
export function readCredential(
  text: string,
  given: { secretKey?: string; relays?: readonly string[] },
  primitives = PORTABLE,
): Credential {
  const table = parsed(text);
  const secret = given.secretKey ?? table.secret;
  if (secret === undefined) throw invalid("it has no secret key; pass the device's key as the option secretKey");
  const secretKey = typeof secret === "string" && decodeKey(secret.trim());
  if (!secretKey) throw invalid("the secret key must be 40 characters of Z85");
  const keys = keyPairOf(secretKey, primitives);
  if (encodeKey(keys.publicKey) !== table.public)
    throw invalid("it was issued for another key; enrol this device's public key");
  if (!Array.isArray(table.stations) || !table.stations.length) throw invalid("it lists no stations");
  const stations = table.stations.map((one): Station => {
    const key = textIn(one, "key");
    if (!decodeKey(key)) throw invalid("a station's key must be 40 characters of Z85");
    return [textIn(one, "id"), slotIn(one, "slot"), textIn(one, "endpoint"), key];
  });
  const relays = relaysOf(given.relays ?? table.relays ?? []);
  return {
    group: textIn(table, "group"),
    name: textIn(table, "name"),
    keys,
    last: slotIn(table, "last"),
    stations,
    relays,
    login: passIn(table),
  };
}

/** Return the pass of a new credential for the same host and key; empty if it has none. Throws RoamcastError. */
export function renewedPass(text: string, { group, name, publicKey }: Holder): Uint8Array {
  const table = parsed(text);
  const [given, own] = [`${textIn(table, "group")}/${textIn(table, "name")}`, `${group}/${name}`];
  const remedy = "a renewal must enrol the same host with the same key";
  if (given !== own) throw invalid(`it is for the host ${given}, not for ${own}; ${remedy}`);
  if (table.public !== publicKey) throw invalid(`it was issued for another key; ${remedy}`);
  return passIn(table);
}

/** Return whether the text of a credential that has been read before has a pass. */
export function hasPass(text: string): boolean {
  return parsed(text).pass !== undefined;
}

function passIn({ pass }: Record<string, unknown>): Uint8Array {
  if (pass === undefined) return EMPTY;
  if (typeof pass !== "string" || !PASS.test(pass)) throw invalid("its pass is damaged; fetch the credential again");
  return hexToBytes(pass);
}

function parsed(text: string): Record<string, unknown> {
  if (typeof text !== "string") throw new TypeError("the credential must be the text of its file");
  if (text.includes("\0")) throw invalid("it contains zero characters; decode the file as UTF-16, or save it as UTF-8");
  let table: Record<string, unknown>;
  try {
    table = parse(text.replace(/^\ufeff/, ""));
  } catch {
    throw invalid("it is not TOML; pass the unchanged text of the file from `mss-station hosts enrol`, not its path");
  }
  if (table.format !== 1) throw invalid("it does not have format 1; enrol the host again, or upgrade this package");
  return table;
}

function relaysOf(listed: unknown): string[] {
  const urls = Array.isArray(listed) ? listed.map((url) => String(url).trim().replace(/\/+$/, "")) : [""];
  if (!urls.every((url) => RELAY_URL.test(url))) {
    throw new RangeError("relays must be a list of URLs such as wss://example.org/roamcast, without a user or a query");
  }
  if (!urls.length) throw invalid("it names no relay; pass the option relays, or set settings/relays and refresh it");
  return [...new Set(urls)];
}

function textIn(table: Record<string, unknown>, key: string): string {
  const value = table[key];
  if (typeof value !== "string" || !value) throw invalid(`${key} must be text`);
  return value;
}

function slotIn(table: Record<string, unknown>, key: string): number {
  const value = table[key];
  if (typeof value !== "number" || !Number.isInteger(value) || value < 0 || value > 1023) {
    throw invalid(`${key} must be a number from 0 to 1023`);
  }
  return value;
}

function invalid(reason: string): RoamcastError {
  return new RoamcastError("bad-credential", `the credential cannot be used: ${reason}`);
}
