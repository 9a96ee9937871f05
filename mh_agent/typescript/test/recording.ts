/** Replay a connection that was recorded against libzmq. This runs in Node and in Hermes. */

import recorded from "../../../tests/vectors/curve-handshake.json" with { type: "json" };
import { CurveClient, keyPairOf } from "../src/wire/curve.js";

export const filled = (size: number, byte: number) => new Uint8Array(size).fill(byte);
export const fromHex = (hex: string) =>
  Uint8Array.from(hex.match(/[0-9a-f]{2}/g) ?? [], (pair) => Number.parseInt(pair, 16));

export const STATION_KEYS = keyPairOf(filled(32, 1));
export const HOST_KEYS = keyPairOf(filled(32, 2));
export const SENT = recorded.sent.map(fromHex);
export const RECEIVED = fromHex(recorded.received);
const MESSAGES = [Uint8Array.of(1, 2, 3), Uint8Array.from({ length: 300 }, (_, at) => at)];
export const ANSWERS = MESSAGES.map((message) => message.slice().reverse());

export function newClient(): CurveClient {
  return new CurveClient(HOST_KEYS, STATION_KEYS.publicKey, (size) => filled(size, 3));
}

export function replay(chunks: readonly Uint8Array[]): { sent: Uint8Array[]; frames: Uint8Array[]; error: unknown } {
  const client = newClient();
  const result = { sent: [client.opening], frames: [] as Uint8Array[], error: null as unknown };
  try {
    for (const chunk of chunks) {
      client.feed(chunk, (output) => {
        if ("frame" in output) result.frames.push(output.frame);
        else if ("pong" in output) result.sent.push(output.pong);
        else result.sent.push(output.initiate, ...MESSAGES.map((message) => client.seal(message)));
      });
    }
  } catch (error) {
    result.error = error;
  }
  return result;
}
