/** A scripted station that answers by itself, over any number of sessions, and the options of a client for it. */

import type { ClientOptions, MessageKey } from "../src/index.js";
import { decodeText, EMPTY, latin1 } from "../src/wire/bytes.js";
import { endOf } from "./passes.js";
import { filled } from "./recording.js";
import { CREDENTIAL, opening, ScriptedSocket } from "./scripted.js";

const [HELLO, ACK, DATA, PING] = [1, 2, 3, 4];
const [MAIL, REFUSED] = [1, 2];
const NO_SESSION = 17;
let ids = 0;

export const OPTIONS: Omit<ClientOptions, "adopt"> = {
  user: "ada",
  enrol: async ({ publicKey }) => CREDENTIAL.replace(/public = .*\nsecret = .*/, () => `public = "${publicKey}"`),
  // The scripted handshake needs fixed keys, and the client needs distinct ids.
  randomBytes: (size) => (size === 8 ? latin1(String(++ids).padStart(8, "0")) : filled(size, 3)),
};

export class Station {
  /** The texts that the host has sent, of which those that start with "refuse" are refused, and how many of its own it has acknowledged. */
  readonly received: string[] = [];
  acknowledged = 0;
  sessions = 0;
  isSilent = false;
  /** Whether the host's messages are lost, although its sessions work. */
  ignoresData = false;
  /** The code with which each HELLO is refused. */
  refusal: string | null = null;
  /** Whether the next HELLO is answered with RESET. */
  resetsNext = false;
  /** The host's numbers that the next WELCOME reports as lost. */
  readonly absent: number[] = [];
  /** The number up to which a PONG reports the host's messages as replicated. */
  safe = 0;
  /** The group's clock in Unix seconds, if the host needs a pass. */
  clock: (() => number) | null = null;
  /** The passes that PINGs have carried. */
  readonly extensions: Uint8Array[] = [];
  /** The end of the session's pass, and the timer that then ends the session. */
  private until = 0;
  private expiry: ReturnType<typeof setTimeout> | undefined;
  /** The items of the host's stream, without their ids. */
  private readonly mails: unknown[][] = [];
  private session: { socket: ScriptedSocket; epoch: number; sent: number } | null = null;

  get isAttached(): boolean {
    return this.session?.socket.isClosed === false;
  }

  mail(...texts: string[]): void {
    for (const text of texts) this.mails.push(["bob", 7, this.mails.length + 1, MAIL, latin1(text)]);
    this.stream();
  }

  /** Send another message with the number of the first mail, as a sender does after its state was restored. */
  twin(text: string): void {
    this.mails.push(["bob", 7, 1, MAIL, latin1(text)]);
    this.stream();
  }

  reply(sender: string, key: MessageKey | null, text: string): void {
    this.mails.push([sender, 7, this.mails.length + 1, MAIL, latin1(text), [[], key]]);
    this.stream();
  }

  /** Put a refusal into the stream, as for a message whose REJECTED the host has missed. */
  refuseLate(key: MessageKey | null): void {
    this.mails.push([...(key ?? []), REFUSED, latin1("too late")]);
    this.stream();
  }

  private stream(): void {
    const { session } = this;
    while (session && this.isAttached && session.sent < this.mails.length) {
      const at = ++session.sent;
      void session.socket.say([9, at - 1, at, [1, [1, at, ...(this.mails[at - 1] ?? [])]]]);
    }
  }

  say(frame: unknown[]): void {
    void this.session?.socket.say(frame);
  }

  readonly openSocket = () => {
    const socket = new ScriptedSocket();
    const send = socket.send.bind(socket);
    socket.send = (data) => {
      send(data);
      const frame = socket.frames.shift();
      if (frame && !this.isSilent) queueMicrotask(() => this.answer(socket, frame as Frame));
    };
    return socket;
  };

  private endSessionAt(until: number): void {
    this.until = until;
    clearTimeout(this.expiry);
    if (this.clock) this.expiry = setTimeout(() => this.say([NO_SESSION]), Math.max(1, 1000 * (until - this.clock())));
  }

  private answer(socket: ScriptedSocket, frame: Frame): void {
    const { received, mails } = this;
    const pass = (frame as unknown[])[frame[0] === HELLO ? 16 : 5] as Uint8Array | undefined;
    if (frame[0] === HELLO && this.refusal) {
      void socket.say([16, this.refusal, "no"]);
    } else if (frame[0] === HELLO && this.clock && endOf(pass) <= this.clock()) {
      void socket.say([16, "lapsed", "the pass has ended"]);
    } else if (frame[0] === HELLO && this.resetsNext) {
      this.resetsNext = false;
      void socket.say([13, frame[5], received.splice(0).length]);
    } else if (frame[0] === HELLO) {
      // A message's position is its number, so the token tells where the session starts.
      const [acked, given] = ((frame as unknown[])[11] ?? []) as number[][];
      const [epoch, at] = [frame[5], given?.[1] ?? 0];
      this.sessions++;
      this.endSessionAt(endOf(pass));
      this.session = { socket, epoch, sent: at };
      this.acknowledged = acked?.[1] ?? 0;
      void socket.say(...opening(frame, at, { lastNumber: received.length, absent: this.absent.splice(0) }));
      this.mail();
    } else if (frame[0] === DATA && !this.ignoresData) {
      const number = frame[2];
      received[number - 1] ??= decodeText(frame[5] as never);
      this.acknowledged = Math.max(this.acknowledged, frame[3]);
      if (received[number - 1]?.startsWith("refuse")) void socket.say([95, frame[1], number, 1, 1000 + number, "no"]);
      void socket.say([10, frame[1], number, 1, 1000 + number]);
    } else if (frame[0] === ACK || frame[0] === PING) {
      this.acknowledged = ((frame as unknown[])[3] as number[] | undefined)?.[1] ?? 0;
      if (frame[0] === PING && pass) {
        this.extensions.push(pass);
        this.endSessionAt(Math.max(this.until, endOf(pass)));
      }
      if (frame[0] === PING) void socket.say([11, mails.length, this.safe, [], 0, 0, EMPTY, 0, [], mails.length]);
    }
  }
}

type Frame = [number, number, number, number, number, number, number, number, number];
