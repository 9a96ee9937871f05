/** A platform whose store is in memory, and whose station says what the test tells it to. It needs no Node. */

import type { Changes, Platform, Records, Socket, Store } from "../src/index.js";
import { bigEndian, concat, EMPTY, latin1 } from "../src/wire/bytes.js";
import { decode, encode } from "../src/wire/cbor.js";
import { cipher, command, keyPairOf, sharedKey } from "../src/wire/curve.js";
import { encodeKey } from "../src/wire/z85.js";
import { FrameReader, framed, GREETING } from "../src/wire/zmtp.js";
import { filled, HOST_KEYS, STATION_KEYS } from "./recording.js";

export const CREDENTIAL = `format = 1
group = "test"
name = "ada"
public = "${encodeKey(HOST_KEYS.publicKey)}"
secret = "${encodeKey(HOST_KEYS.secretKey)}"
last = 1
relays = ["ws://relay.invalid"]
[[stations]]
id = "s1"
slot = 1
endpoint = "tcp://station.invalid:1"
key = "${encodeKey(STATION_KEYS.publicKey)}"
`;

const HOST_TRANSIENT = keyPairOf(filled(32, 3)).publicKey;
const STATION_TRANSIENT = keyPairOf(filled(32, 4));
const SESSION_KEY = sharedKey(HOST_TRANSIENT, STATION_TRANSIENT.secretKey);
const WELCOME_BOX = cipher(sharedKey(HOST_TRANSIENT, STATION_KEYS.secretKey), "WELCOME-", filled(16, 5)).encrypt(
  concat([STATION_TRANSIENT.publicKey, filled(96, 6)]),
);
export const OPENING_ANSWER = concat([
  GREETING,
  framed({ isCommand: true, body: command("WELCOME", filled(16, 5), WELCOME_BOX) }),
]);
export const METADATA = latin1("\x0bSocket-Type\0\0\0\x06ROUTER");

export function boxed(name: "READY" | "MESSAGE", nonce: number, plain: Uint8Array): Uint8Array {
  const box = cipher(
    SESSION_KEY,
    name === "READY" ? "CurveZMQREADY---" : "CurveZMQMESSAGES",
    bigEndian(nonce, 8),
  ).encrypt(plain);
  return framed({ isCommand: name === "READY", body: command(name, bigEndian(nonce, 8), box) });
}

/** Return the flags and the data of the agent's MESSAGE. */
export function unboxed(message: Uint8Array): Uint8Array {
  return cipher(SESSION_KEY, "CurveZMQMESSAGEC", message.subarray(8, 16)).decrypt(message.subarray(16));
}

/** Let the agent finish what needs no timer of its own. */
export async function settle(): Promise<void> {
  for (let turn = 0; turn < 3; turn++) await new Promise((resolve) => setTimeout(resolve, 0));
}

export class MemoryStore implements Store {
  readonly records: Records = new Map();
  commits = 0;
  /** Awaited before each commit, which fails if this does. */
  gate: () => Promise<void> = async () => {};

  async load() {
    return new Map(this.records);
  }

  async commit(changes: Changes) {
    await this.gate();
    this.commits++;
    for (const [name, value] of changes) {
      if (value) this.records.set(name, value);
      else this.records.delete(name);
    }
  }

  async close() {}
}

interface WelcomeChanges {
  grant?: unknown[] | null;
  lastNumber?: number;
  absent?: number[];
  lifetimes?: boolean;
}

/** Return the frames that answer a HELLO, and that take the stream to position `at`. */
export function opening(hello: unknown[], at: number, changes: WelcomeChanges): unknown[][] {
  const [, given = [0], past = [0]] = (hello[11] ?? []) as number[][];
  const { grant = [given, past, 0], lastNumber = 0, absent = [], lifetimes = true } = changes;
  const start = grant ? -1 : at;
  const rest = [1 << 18, 512, [], [1, 0], absent, [], 1e15, grant, EMPTY, 0, lifetimes];
  const skip = at > start ? [[9, start, at, []]] : [];
  return [[93, 1 << 20, true, true], [8, [1, 7], hello[5], lastNumber, false, start, ...rest], ...skip];
}

export class ScriptedSocket implements Socket {
  binaryType = "";
  isClosed = false;
  /** The agent's frames, decoded. */
  readonly frames: unknown[][] = [];
  private readonly listeners = new Map<string, (event: never) => void>();
  private readonly reader = new FrameReader();
  private nonce = 1;

  constructor() {
    this.reader.push(GREETING);
    void Promise.resolve().then(() =>
      this.emit("message", { data: concat([OPENING_ANSWER, boxed("READY", 1, METADATA)]).buffer }),
    );
  }

  addEventListener(type: string, listener: (event: never) => void) {
    this.listeners.set(type, listener);
  }

  send(data: Uint8Array) {
    this.reader.push(data);
    const frame = this.reader.next(1 << 20);
    if (!frame || frame.isCommand) return;
    this.frames.push(decode(unboxed(frame.body).subarray(1)) as unknown[]);
  }

  close() {
    this.isClosed = true;
    this.emit("close", { code: 1000 });
  }

  async say(...frames: unknown[][]) {
    for (const frame of frames) {
      this.emit("message", { data: boxed("MESSAGE", ++this.nonce, concat([Uint8Array.of(0), encode(frame)])).buffer });
    }
    await settle();
  }

  /**
   * Answer the HELLO with a session whose stream then stands at position `at`. Its grant continues the token that the
   * host has presented, unless `changes` withholds it.
   */
  welcome(at = 0, changes: WelcomeChanges = {}) {
    return this.say(...opening(this.frames[0] ?? [], at, changes));
  }

  private emit(type: string, event: object) {
    this.listeners.get(type)?.(event as never);
  }
}

/** Return a MSG with direct messages from bob, at the positions and with the numbers 1, 2 and so on. */
export function mail(...texts: string[]): unknown[] {
  return [9, 0, texts.length, texts.flatMap((text, at) => [1, [1, at + 1, "bob", 7, at + 1, 1, latin1(text)]])];
}

export class ScriptedPlatform implements Platform {
  readonly sockets: ScriptedSocket[] = [];

  constructor(readonly store = new MemoryStore()) {}

  get socket(): ScriptedSocket {
    return this.sockets[this.sockets.length - 1] as ScriptedSocket;
  }

  randomBytes = (size: number) => filled(size, 3);
  openStore = async () => this.store;

  openSocket() {
    this.sockets.push(new ScriptedSocket());
    return this.socket;
  }
}
