/** The greeting, framing and metadata of ZMTP 3.1 (ZeroMQ RFC 37). */

import { DecodeError } from "../errors.js";
import { bigEndian, concat, decodeText, equal, latin1, readBigEndian } from "./bytes.js";

const [MORE, LONG, COMMAND] = [1, 2, 4];
export const GREETING = latin1("\xff\0\0\0\0\0\0\0\0\x7f\x03\x01CURVE".padEnd(64, "\0"));

export interface ZmtpFrame {
  isCommand: boolean;
  body: Uint8Array;
}

export function framed({ isCommand, body }: ZmtpFrame): Uint8Array {
  const isLong = body.length > 255;
  const flags = (isCommand ? COMMAND : 0) | (isLong ? LONG : 0);
  return concat([Uint8Array.of(flags), bigEndian(body.length, isLong ? 8 : 1), body]);
}

/** Split the peer's bytes into frames. It refuses a frame's length before it waits for the body. */
export class FrameReader {
  private chunks: Uint8Array[] = [];
  private size = 0;
  private isGreeted = false;
  private flags: number | null = null;
  private length: number | null = null;

  push(data: Uint8Array): void {
    if (data.length) this.chunks.push(data);
    this.size += data.length;
  }

  /** Return the next frame, or null if it is incomplete. Throws DecodeError. */
  next(bytesMax: number): ZmtpFrame | null {
    if (!this.isGreeted) {
      const greeting = this.take(GREETING.length);
      if (!greeting) return null;
      checkGreeting(greeting);
      this.isGreeted = true;
    }
    this.flags ??= this.takeNumber(1);
    if (this.flags === null) return null;
    if (this.flags & MORE) throw new DecodeError("a multipart message");
    if (this.flags & ~(LONG | COMMAND)) throw new DecodeError("a frame with reserved flags");
    this.length ??= this.takeNumber(this.flags & LONG ? 8 : 1);
    if (this.length === null) return null;
    if (this.length > bytesMax) throw new DecodeError(`a frame of more than ${bytesMax} bytes`);
    const body = this.take(this.length);
    if (!body) return null;
    const isCommand = Boolean(this.flags & COMMAND);
    this.flags = this.length = null;
    return { isCommand, body };
  }

  private takeNumber(size: number): number | null {
    const bytes = this.take(size);
    return bytes && readBigEndian(bytes);
  }

  private take(size: number): Uint8Array | null {
    if (size > this.size) return null;
    const all = (this.chunks.length === 1 && this.chunks[0]) || concat(this.chunks);
    this.size -= size;
    this.chunks = this.size ? [all.subarray(size)] : [];
    return all.subarray(0, size);
  }
}

/** The as-server byte is not checked, because libzmq leaves it 0. */
function checkGreeting(greeting: Uint8Array): void {
  const isZmtp3 = greeting[0] === 0xff && greeting[9] === 0x7f && (greeting[10] ?? 0) >= 3;
  if (!isZmtp3 || !equal(greeting.subarray(12, 32), GREETING.subarray(12, 32))) {
    throw new DecodeError("the other end does not speak ZMTP 3 with CURVE");
  }
}

/** Return the value of the property Socket-Type, or "" if there is none. Throws DecodeError. */
export function socketTypeIn(metadata: Uint8Array): string {
  let socketType = "";
  for (let at = 0; at < metadata.length;) {
    const nameEnd = at + 1 + (metadata[at] ?? 0);
    const name = decodeText(metadata.subarray(at + 1, nameEnd));
    at = nameEnd + 4 + readBigEndian(metadata.subarray(nameEnd, nameEnd + 4));
    if (!name || at > metadata.length) throw new DecodeError("invalid metadata");
    if (name.toLowerCase() === "socket-type") socketType = decodeText(metadata.subarray(nameEnd + 4, at));
  }
  return socketType;
}
