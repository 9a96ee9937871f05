/** Packs: each of their messages is an event like any other. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { DecodeError } from "../src/errors.js";
import type { AgentEvent, Message } from "../src/index.js";
import { concat, EMPTY, latin1 } from "../src/wire/bytes.js";
import { encode } from "../src/wire/cbor.js";
import { decodeDown } from "../src/wire/decode.js";
import { attached, copyOf } from "./attached.js";
import { type MemoryStore, settle } from "./scripted.js";

const ACK = 2;
const shown = (events: AgentEvent[]) =>
  events.map((one) => `${(one as Message).text}${one.redelivered ? " again" : ""}`);
const openPacks = (store: MemoryStore) => [...store.records.keys()].filter((name) => name.startsWith("packs/")).length;
const packed = (texts: string[]) =>
  concat([...texts.map(({ length }) => Uint8Array.of(length >> 8, length)), ...texts.map(latin1)]);

/** Return a MSG with one pack on a topic, at position 1. */
function pack(texts: string[], changes: Record<string, unknown> = {}): unknown[] {
  const start = { slot: 1, n: 3, sender: "bob", incarnation32: 7, number: 200, kind: 8, body: packed(texts) };
  const rest = { topic: "t", hlc: 50, properties: null, time: 0, expires: 0, placeholder: false, count: texts.length };
  return [9, 0, 1, [1, Object.values({ ...start, ...rest, ...changes })]];
}

test("each message has its own id, key, stamp, body and headers", async (t) => {
  const { agent, socket } = await attached(t);
  const texts = ["a", "", "x".repeat(400)];
  await socket.say(
    pack(texts, {
      properties: [
        ["lang", "en"],
        ["ada", 1, 2],
      ],
    }),
  );
  const events = (await agent.receiveMany(9)) as Message[];
  assert.deepEqual(shown(events), texts);
  events.forEach(({ id, key, stamp, body, headers, inReplyTo }, at) => {
    assert.deepEqual(
      [id, key, stamp],
      [
        [1, 3 + (2 - at) * 2 ** 40],
        ["bob", 7, 198 + at],
        [48 + at, 1],
      ],
    );
    assert.deepEqual([body.buffer.byteLength, headers, inReplyTo], [texts[at]?.length, { lang: "en" }, ["ada", 1, 2]]);
  });
  assert.equal(new Set(events.flatMap(({ headers, inReplyTo }) => [headers, inReplyTo])).size, 6);
  await agent.ack(events);
});

test("counts and the rule for ACKs follow messages, and the cursor passes whole packs", async (t) => {
  const { agent, socket, store } = await attached(t);
  const cursors = () => socket.frames.filter(([kind]) => kind === ACK).map((frame) => frame[2]);
  await socket.say(pack(new Array(128).fill("m")));
  await agent.ack((await agent.receiveMany(35)).slice(0, 30));
  assert.deepEqual([agent.status.inHand, agent.status.unacknowledged, cursors()], [93, 98, [-1]]);
  await agent.ack(await agent.receiveMany(93));
  await settle();
  assert.deepEqual([agent.status.unacknowledged, agent.status.parked, cursors(), openPacks(store)], [0, 5, [-1, 1], 0]);
  t.mock.method(console, "warn", () => {});
});

test("after a clean close, exactly the unacknowledged messages count as redelivered", async (t) => {
  t.mock.method(console, "warn", () => {});
  const first = await attached(t, {}, undefined, false);
  await first.socket.say(pack([..."abcde"]));
  await (await first.agent.receiveMany(3))[1]?.ack();
  await first.agent.close({ timeout: 0 });
  const { agent, socket } = await attached(t, {}, copyOf(first.store), false);
  await socket.say(pack([..."abcde"]));
  const events = (await agent.receiveMany(9)) as Message[];
  assert.deepEqual(shown(events), ["a again", "c again", "d", "e"]);
  assert.deepEqual(
    events.map(({ id }) => (id[1] - 3) / 2 ** 40),
    [4, 2, 1, 0],
  );
});

test("the placeholder of an open pack closes it", async (t) => {
  const first = await attached(t);
  await first.socket.say(pack([..."abc"]));
  await (await first.agent.receive()).ack();
  const { agent, socket, store } = await attached(t, {}, copyOf(first.store));
  assert.equal(openPacks(store), 1);
  await socket.say(pack([..."abc"], { body: EMPTY, expires: 1, placeholder: true }));
  await socket.say([9, 1, 2, [1, [1, 4, "bob", 7, 201, 1, latin1("end")]]]);
  const last = await agent.receive();
  await last.ack();
  assert.deepEqual([(last as Message).text, openPacks(store), agent.status.unacknowledged], ["end", 0, 0]);
});

test("a malformed pack is refused", () => {
  const decode = (changes = {}) => decodeDown(encode(pack(["a", "b"], changes)));
  assert.ok(decode());
  [
    { count: 0 },
    { count: 3 },
    { count: 100 },
    { count: 129, body: new Uint8Array(258) },
    { body: concat([packed(["a", "b"]), latin1("c")]) },
    { kind: 9 },
    { number: 1 },
    { body: packed(["x".repeat(16 << 10), "y"]) },
    { properties: [["h", "x".repeat(8190)], null] },
  ].forEach((changes, at) => {
    assert.throws(() => decode(changes), DecodeError, `case ${at}`);
  });
});
