import assert from "node:assert/strict";
import { test } from "node:test";
import { DecodeError } from "../src/errors.js";
import { base64url, concat, crc32, decodeText, encodeText, latin1 } from "../src/wire/bytes.js";
import { decode, encode } from "../src/wire/cbor.js";
import { decodeDown } from "../src/wire/decode.js";
import { encodeUp } from "../src/wire/encode.js";
import { FragmentingCodec } from "../src/wire/fragments.js";
import type { UpFrame } from "../src/wire/frames.js";
import { decodeKey, encodeKey } from "../src/wire/z85.js";
import { framed } from "../src/wire/zmtp.js";
import { Random } from "./random.js";
import { ANSWERS, filled, fromHex, newClient, RECEIVED, replay, SENT } from "./recording.js";
import { boxed, METADATA, OPENING_ANSWER, unboxed } from "./scripted.js";
import { DOWN, MISSING_KINDS, UP } from "./vectors.js";

const message = (nonce: number, flags = 0) => boxed("MESSAGE", nonce, Uint8Array.of(flags, nonce));
const READY = concat([OPENING_ANSWER, boxed("READY", 1, METADATA)]);

test("every golden vector of the host link is reproduced", () => {
  assert.deepEqual(MISSING_KINDS, []);
  for (const { name, bytes, frame } of UP) assert.deepEqual(encodeUp(frame() as UpFrame), bytes, name);
  for (const { bytes, frame } of DOWN) assert.deepEqual(decodeDown(bytes), frame());
});

test("later kinds and further elements are skipped", () => {
  assert.equal(decodeDown(encode([200, 1])), null);
  assert.deepEqual(decodeDown(encode([14, 5, "later", [1]])), { type: "stale", highest: 5 });
});

test("a vector has at most one counter for each slot", () => {
  const unsubscribed = (size: number) => decodeDown(encode([25, 1, [], new Array(size).fill(1)]));
  assert.ok(unsubscribed(1024));
  assert.throws(() => unsubscribed(1025), /too many slots/);
});

test("integers are encoded at the limit of each width, without a typed array for each", (t) => {
  const numbers = [0, 23, 24, 255, 256, 65_535, 65_536, 2 ** 32 - 1, 2 ** 32, 2 ** 53 - 1, -1, -25, -(2 ** 53 - 1)];
  const construct = t.mock.fn(Reflect.construct);
  const counted = t.mock.property(
    globalThis,
    "Uint8Array",
    new Proxy<Uint8ArrayConstructor>(Uint8Array, { construct }),
  );
  const bytes = encode(numbers);
  counted.mock.restore();
  assert.deepEqual([decode(bytes), construct.mock.callCount()], [numbers, 1]);
});

test("CBOR outside the subset is refused", () => {
  const nested = `${"81".repeat(10_000)}00`;
  for (const hex of [
    "",
    "1805",
    "9f00ff",
    "c100",
    "f93c00",
    "61ff",
    "0000",
    "9bffffffffffffffff",
    "5b7fffffffffffffff",
    nested,
  ]) {
    assert.throws(() => decode(fromHex(hex)), DecodeError, hex.slice(0, 20));
  }
});

test("a mutated frame is decoded or refused, and nothing else", () => {
  const random = new Random();
  let refused = 0;
  for (const { bytes } of DOWN) {
    for (let round = 0; round < 300; round++) {
      try {
        new FragmentingCodec().decode(random.mutate(round % 2 ? bytes : random.mutate(bytes)));
      } catch (error) {
        assert.ok(error instanceof DecodeError, String(error));
        refused++;
      }
    }
  }
  assert.ok(refused > 100 * DOWN.length && refused < 300 * DOWN.length);
});

test("a fragment must continue its frame", () => {
  for (const second of [
    [92, 3, 6],
    [92, 2, 7],
    [92, 0, 6],
  ]) {
    const codec = new FragmentingCodec();
    codec.decode(encode([92, 0, 6, filled(2, 0)]));
    assert.throws(() => codec.decode(encode([...second, filled(2, 0)])), /does not continue/);
  }
});

test("the fragments of one frame cannot continue another, whichever a relay drops", () => {
  const codec = new FragmentingCodec();
  codec.decode(encode([93, 1 << 20]));
  const tags = new Set<number>();
  for (let number = 256; number < 256 + 10; number++) {
    const place = { epoch: 1, number, cursor: 0, lifetime: 0, arrival: 0 };
    const frame: UpFrame = { type: "data", ...place, to: null, body: filled(9000, number), properties: null };
    const fragments = codec.encode(frame).map((one) => decode(one) as [number, number, number, Uint8Array, number]);
    assert.deepEqual(concat(fragments.map(([, , , data]) => data)), encodeUp(frame));
    const [tag, ...others] = new Set(fragments.map((fragment) => fragment[4]));
    assert.ok(tag && !others.length && !tags.has(tag));
    tags.add(tag);
  }
});

test("text, base64url and keys agree with the platform and with each other", () => {
  const random = new Random();
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  for (let round = 0; round < 5000; round++) {
    const bytes = random.mutate(concat([encodeText("\ufeffé雪😀"), random.bytes(random.below(8))]));
    const text = decodeText(bytes) + String.fromCharCode(random.below(0x10000));
    assert.equal(decodeText(bytes), decoder.decode(bytes));
    assert.deepEqual(encodeText(text), new TextEncoder().encode(text));
    assert.equal(base64url(bytes), Buffer.from(bytes).toString("base64url"));
    const key = random.bytes(32);
    assert.deepEqual(decodeKey(encodeKey(key)), key);
  }
  assert.equal(encodeKey(fromHex("864fd26fb559f75b")), "HelloWorld");
  assert.equal(decodeKey("#".repeat(40)), null);
  assert.equal(crc32(latin1("123456789")), 0xcbf43926);
});

test("the connection recorded against libzmq is reproduced, however its bytes are split", () => {
  const random = new Random();
  for (const chunks of [[RECEIVED], Array.from(RECEIVED, (byte) => Uint8Array.of(byte)), random.split(RECEIVED)]) {
    assert.deepEqual(replay(chunks), { sent: SENT, frames: ANSWERS, error: null });
  }
});

test("a mutated connection yields no frame that the station did not send", () => {
  const random = new Random();
  let refused = 0;
  for (let round = 0; round < 150; round++) {
    const { frames, error } = replay(random.split(random.mutate(RECEIVED)));
    assert.deepEqual(frames, ANSWERS.slice(0, frames.length));
    assert.ok(error === null || error instanceof DecodeError, String(error));
    if (error) refused++;
  }
  assert.ok(refused > 50);
});

test("authentic but mutated metadata is accepted or refused, and nothing else", () => {
  const random = new Random();
  for (let round = 0; round < 40; round++) {
    const { error } = replay([OPENING_ANSWER, boxed("READY", 1, random.mutate(METADATA))]);
    assert.ok(error === null || error instanceof DecodeError, String(error));
  }
});

test("the CURVE client refuses what RFC 26 and the web link forbid", () => {
  const error = framed({ isCommand: true, body: latin1("\x05ERROR\x03400") });
  const cases: [RegExp, ...Uint8Array[]][] = [
    [/dropped, repeated/, READY, message(3)],
    [/dropped, repeated/, READY, message(2), message(2)],
    [/multipart/, READY, message(2, 1)],
    [/multipart/, READY, Uint8Array.of(1)],
    [/more than/, READY, fromHex("02 00 00 00 00 00 07 00 00")],
    [/more than 1024/, OPENING_ANSWER, fromHex("06 00 00 00 00 00 00 04 01")],
    [/unexpected/, OPENING_ANSWER, message(1)],
    [/unexpected/, READY, error],
    [/unexpected/, OPENING_ANSWER, OPENING_ANSWER.subarray(64)],
    [/\(400\)/, OPENING_ANSWER, error],
    [/not a station/, OPENING_ANSWER, boxed("READY", 1, latin1("\x0bSocket-Type\0\0\0\x03PUB"))],
    [/does not speak/, latin1("HTTP/1.1 200 OK".padEnd(64))],
  ];
  for (const [expected, ...chunks] of cases) assert.match(String(replay(chunks).error), expected);
});

test("ZMTP's PING is answered with its context, and other commands are ignored", () => {
  const command = (nonce: number, text: string) => boxed("MESSAGE", nonce, latin1(`\x02${text}`));
  const { sent, frames, error } = replay([READY, command(2, "\x04PING\0\0abc"), command(3, "\x03NEW"), message(4)]);
  assert.deepEqual([frames, error, sent.length], [[Uint8Array.of(4)], null, SENT.length + 1]);
  assert.deepEqual(unboxed(sent[SENT.length]?.subarray(2) ?? filled(0, 0)), latin1("\x02\x04PONGabc"));
});

test("a PONG echoes at most 16 bytes, and a PING without its TTL is refused", () => {
  const ping = (data: string) => replay([READY, boxed("MESSAGE", 2, latin1(`\x02\x04PING${data}`))]);
  const pong = ping(`\0\0${"a".repeat(17)}`).sent[SENT.length] ?? filled(0, 0);
  assert.deepEqual(unboxed(pong.subarray(2)), latin1(`\x02\x04PONG${"a".repeat(16)}`));
  assert.match(String(ping("\0").error), /without its TTL/);
});

test("an ERROR has a status only if it is three digits that answer INITIATE", () => {
  const refusal = (before: Uint8Array, reason: string) =>
    String(replay([before, framed({ isCommand: true, body: latin1(`\x05ERROR${reason}`) })]).error);
  assert.match(refusal(OPENING_ANSWER, "\x03400"), /\(400\)/);
  assert.match(refusal(OPENING_ANSWER.subarray(0, 64), "\x03400"), /no reason/);
  for (const reason of ["\x044001", "\x0b400 call us", "\x00400", "\x09400", ""]) {
    assert.match(refusal(OPENING_ANSWER, reason), /no reason/);
  }
});

test("nothing is sealed before WELCOME or after a failure", () => {
  const client = newClient();
  assert.throws(() => client.seal(filled(1, 0)));
  assert.throws(() => client.feed(concat([READY, message(3)]), () => {}), DecodeError);
  assert.throws(() => client.seal(filled(1, 0)));
  assert.throws(() => client.feed(message(2), () => {}), DecodeError);
});
