/** The client of CurveZMQ (ZeroMQ RFC 26), as a DEALER. It performs no input or output. */

import { hsalsa } from "@noble/ciphers/salsa.js";
import { DecodeError } from "../errors.js";
import { bigEndian, concat, decodeText, EMPTY, equal, latin1 } from "./bytes.js";
import { DOWN_FRAME_BYTES_MAX } from "./frames.js";
import { BASE_POINT, openBox, PORTABLE } from "./primitives.js";
import { FrameReader, framed, GREETING, socketTypeIn, type ZmtpFrame } from "./zmtp.js";

const WELCOME_BYTES = 160;
const HANDSHAKE_BYTES_MAX = 1024;
/** The command's name, the nonce, the authenticator and the flags. */
const MESSAGE_OVERHEAD = 8 + 8 + 16 + 1;
/** RFC 26 reserves this flag of a MESSAGE. libzmq marks ZMTP's commands with it. */
const COMMAND = 2;
const PING = latin1("\x04PING");
const PING_TTL_BYTES = 2;
const PING_CONTEXT_BYTES_MAX = 16;
const METADATA = latin1("\x0bSocket-Type\0\0\0\x06DEALER");

/** Return bytes from a cryptographically secure generator. */
export type RandomBytes = (size: number) => Uint8Array;

export interface KeyPair {
  publicKey: Uint8Array;
  secretKey: Uint8Array;
}

/** `initiate` and `pong` must be sent before any frame that is sealed later. */
export type CurveOutput = { initiate: Uint8Array } | { pong: Uint8Array } | { frame: Uint8Array };

/** The station answered with ERROR, which is not authenticated. `status` is ZAP's, or empty. */
export class HandshakeRefused extends DecodeError {
  constructor(readonly status: string) {
    super(`the station refused the handshake (${status || "no reason"})`);
  }
}

/** `scalarMultBase` would first build a table, which costs more than it saves on a few keys. */
export function keyPairOf(secretKey: Uint8Array, primitives = PORTABLE): KeyPair {
  return { publicKey: primitives.crypto_scalarmult(secretKey, BASE_POINT), secretKey };
}

/** One connection. After an exception it accepts and seals nothing more. */
export class CurveClient {
  /** The greeting and HELLO. */
  readonly opening: Uint8Array;
  private state: "welcome" | "ready" | "open" | "failed" = "welcome";
  private readonly reader = new FrameReader();
  private readonly transient: KeyPair;
  /** Between the transient key and the station's permanent one until WELCOME; then between the transient keys. */
  private boxKey: Uint8Array;
  private sent = 0;
  private received = 0;

  constructor(
    private readonly permanent: KeyPair,
    private readonly stationKey: Uint8Array,
    private readonly randomBytes: RandomBytes,
    private readonly primitives = PORTABLE,
  ) {
    this.transient = keyPairOf(randomBytes(32), primitives);
    this.boxKey = sharedKey(stationKey, this.transient.secretKey, primitives);
    const signature = this.box("CurveZMQHELLO---", new Uint8Array(64));
    const hello = command("HELLO", Uint8Array.of(1, 0), new Uint8Array(72), this.transient.publicKey, signature);
    this.opening = concat([GREETING, framed({ isCommand: true, body: hello })]);
  }

  /** Encrypt a frame of the host link. The relay allows that from INITIATE on, without waiting for READY. */
  seal(frame: Uint8Array, flags = 0): Uint8Array {
    if (this.state !== "ready" && this.state !== "open") throw new Error("the connection has no session key");
    const box = this.box("CurveZMQMESSAGEC", concat([Uint8Array.of(flags), frame]));
    return framed({ isCommand: false, body: command("MESSAGE", box) });
  }

  /** Process bytes from the station, and pass on what they complete. Throws DecodeError. */
  feed(data: Uint8Array, output: (output: CurveOutput) => void): void {
    if (this.state === "failed") throw new DecodeError("the connection has failed");
    try {
      this.reader.push(data);
      for (let frame = this.nextFrame(); frame; frame = this.nextFrame()) this.handle(frame, output);
    } catch (error) {
      this.destroy();
      throw error;
    }
  }

  /** Overwrite the connection's secrets. */
  destroy(): void {
    this.state = "failed";
    this.transient.secretKey.fill(0);
    this.boxKey.fill(0);
  }

  private nextFrame(): ZmtpFrame | null {
    if (this.state === "failed") return null;
    return this.reader.next(this.state === "open" ? DOWN_FRAME_BYTES_MAX + MESSAGE_OVERHEAD : HANDSHAKE_BYTES_MAX);
  }

  private handle({ isCommand, body }: ZmtpFrame, output: (output: CurveOutput) => void): void {
    const nameEnd = 1 + (body[0] ?? 0);
    const name = decodeText(body.subarray(1, nameEnd));
    const data = body.subarray(nameEnd);
    if (this.state === "open" && name === "MESSAGE") {
      const plain = this.unbox("CurveZMQMESSAGES", data);
      const frame = plain.subarray(1);
      if (plain[0] === 0) output({ frame });
      else if (plain[0] !== COMMAND) throw new DecodeError("a multipart message, or reserved flags");
      else if (equal(frame.subarray(0, PING.length), PING)) output({ pong: this.pong(frame.subarray(PING.length)) });
    } else if (this.state === "open" || !isCommand) {
      throw new DecodeError("an unexpected frame");
    } else if (this.state === "welcome" && name === "WELCOME" && data.length === WELCOME_BYTES) {
      output({ initiate: this.initiate(data) });
    } else if (this.state === "ready" && name === "READY") {
      if (socketTypeIn(this.unbox("CurveZMQREADY---", data)) !== "ROUTER") throw new DecodeError("not a station");
      this.state = "open";
    } else if (name === "ERROR") {
      throw new HandshakeRefused(this.zapStatusIn(data));
    } else {
      throw new DecodeError("an unexpected command");
    }
  }

  private pong(ping: Uint8Array): Uint8Array {
    if (ping.length < PING_TTL_BYTES) throw new DecodeError("a PING without its TTL");
    const context = ping.subarray(PING_TTL_BYTES, PING_TTL_BYTES + PING_CONTEXT_BYTES_MAX);
    return this.seal(command("PONG", context), COMMAND);
  }

  /** A station learns the host's key from INITIATE, so an earlier ERROR says nothing about that key. */
  private zapStatusIn(error: Uint8Array): string {
    const reason = decodeText(error.subarray(1));
    return this.state === "ready" && error[0] === reason.length && /^\d{3}$/.test(reason) ? reason : "";
  }

  private initiate(welcome: Uint8Array): Uint8Array {
    const plain = cipher(this.boxKey, "WELCOME-", welcome.subarray(0, 16), this.primitives).decrypt(
      welcome.subarray(16),
    );
    const theirs = plain.subarray(0, 32);
    const cookie = plain.subarray(32);
    const nonce = this.randomBytes(16);
    const vouchKey = sharedKey(theirs, this.permanent.secretKey, this.primitives);
    const vouch = cipher(vouchKey, "VOUCH---", nonce, this.primitives).encrypt(
      concat([this.transient.publicKey, this.stationKey]),
    );
    const sessionKey = sharedKey(theirs, this.transient.secretKey, this.primitives);
    for (const secret of [vouchKey, this.boxKey, this.transient.secretKey]) secret.fill(0);
    this.boxKey = sessionKey;
    this.state = "ready";
    const box = this.box("CurveZMQINITIATE", concat([this.permanent.publicKey, nonce, vouch, METADATA]));
    return framed({ isCommand: true, body: command("INITIATE", cookie, box) });
  }

  private box(prefix: string, plain: Uint8Array): Uint8Array {
    const nonce = bigEndian(++this.sent, 8);
    return concat([nonce, cipher(this.boxKey, prefix, nonce, this.primitives).encrypt(plain)]);
  }

  /** RFC 26 only needs nonces to increase. libzmq counts from 1, so a gap shows that a frame was removed. */
  private unbox(prefix: string, data: Uint8Array): Uint8Array {
    const nonce = bigEndian(++this.received, 8);
    if (!equal(data.subarray(0, 8), nonce)) throw new DecodeError("a frame was dropped, repeated or reordered");
    return cipher(this.boxKey, prefix, nonce, this.primitives).decrypt(data.subarray(8));
  }
}

export function command(name: string, ...data: Uint8Array[]): Uint8Array {
  return concat([Uint8Array.of(name.length), latin1(name), ...data]);
}

export function cipher(key: Uint8Array, prefix: string, nonce: Uint8Array, primitives = PORTABLE) {
  const whole = concat([latin1(prefix), nonce]);
  return {
    encrypt: (plain: Uint8Array) => primitives.crypto_secretbox_easy(plain, whole, key),
    decrypt: (box: Uint8Array) => {
      const plain = openBox(primitives, box, whole, key);
      if (!plain) throw new DecodeError("a frame failed authentication");
      return plain;
    },
  };
}

/** NaCl's crypto_box_beforenm. A public key of low order is refused, also if the library returns zeros for it. */
export function sharedKey(publicKey: Uint8Array, secretKey: Uint8Array, primitives = PORTABLE): Uint8Array {
  let point: Uint8Array;
  try {
    point = primitives.crypto_scalarmult(secretKey, publicKey);
  } catch {
    point = EMPTY;
  }
  if (!point.reduce((bits, byte) => bits | byte, 0)) throw new DecodeError("an invalid public key");
  const words = (bytes: Uint8Array) => new Uint32Array(bytes.buffer, bytes.byteOffset, bytes.length / 4);
  const key = new Uint8Array(32);
  hsalsa(words(latin1("expand 32-byte k")), words(point), new Uint32Array(4), words(key));
  point.fill(0);
  return key;
}
