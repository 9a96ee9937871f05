/** Authentic frames with wrong contents. They pass CURVE and CBOR, so they reach the core and the state. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { openAgent } from "../src/index.js";
import { decode, encode } from "../src/wire/cbor.js";
import { decodeDown } from "../src/wire/decode.js";
import { Random } from "./random.js";
import { CREDENTIAL, ScriptedPlatform, settle } from "./scripted.js";
import { Time } from "./time.js";
import { DOWN } from "./vectors.js";

const ROUNDS = 20;
const STEPS = 50;
const ODD = [0, 1, 2, -1, 1023, 2 ** 32 - 1, -(2 ** 32), 2 ** 40 - 1, 2 ** 53, 2 ** 63, "", "ada", null, true, []];
/** By kind, the index of the epoch. */
const EPOCH_AT: Record<number, number> = { 8: 2, 10: 1, 13: 1, 22: 1, 25: 1, 95: 1 };
const [WELCOME, MSG, LIVE_MSG] = [8, 9, 28];
const FRAMES = DOWN.map(({ bytes }) => decode(bytes) as unknown[]);
/** These end the membership, and with it a round. */
const isFinal = ([kind]: unknown[]) => kind === 15 || kind === 16;

function mutated(value: unknown, random: Random): unknown {
  if (Array.isArray(value) && value.length && random.below(20)) {
    const at = random.below(value.length);
    return value.map((one, index) => (index === at ? mutated(one, random) : one));
  }
  return ODD[random.below(ODD.length)];
}

function isDecodable(frame: unknown[]): boolean {
  try {
    return decodeDown(encode(frame)) !== null;
  } catch {
    return false;
  }
}

test("no sequence of authentic frames stops the agent or spoils its state", async (t) => {
  const time = new Time(t);
  const random = new Random();
  const pick = (frames: unknown[][]) => [...(frames[random.below(frames.length)] ?? [])];
  const reached = new Set<string>();
  let inSession = 0;
  for (let round = 0; round < ROUNDS; round++) {
    const platform = new ScriptedPlatform();
    const agent = await openAgent(CREDENTIAL, platform, { onReceipt: ({ state }) => reached.add(state) });
    const reading = (async () => {
      for await (const event of agent) {
        reached.add(event.type);
        if (random.below(4)) await event.ack(); // the others are parked
      }
    })().catch((error) => assert.equal(error.code, "ended", error));
    let position = 0;
    for (let step = 0; step < STEPS && agent.status.state !== "ended"; step++) {
      await time.pass(60, () => agent.status.state !== "paused");
      const isOpen = agent.status.state === "open";
      if (isOpen) await agent.publish("topic", "", random.below(2) ? { ttl: 60 } : {});
      let frame = pick(FRAMES.filter((one) => (isOpen ? step > STEPS - 5 || !isFinal(one) : one[0] === WELCOME)));
      const kind = frame[0] as number;
      const epochAt = EPOCH_AT[kind];
      if (epochAt) frame[epochAt] = agent.status.epoch;
      if (kind === WELCOME) {
        // The agent declines a WELCOME without `lifetimes`, which most vectors omit.
        frame = [...frame, ...[null, new Uint8Array(), 0].slice(frame.length - 13)];
        [frame[3], frame[16]] = [0, true];
      }
      if (kind === MSG) frame[2] = position + (frame[2] as number) - (frame[1] as number);
      if (kind === MSG || kind === LIVE_MSG) frame[1] = position;
      for (let tries = random.below(6); tries > 0; tries--) {
        const next = [kind, ...[mutated(frame.slice(1), random)].flat()];
        if (isDecodable(next) || !random.below(20)) frame = next;
      }
      if (kind === WELCOME && !isOpen) position = Number(frame[5]) || 0;
      if (kind === MSG) position = Number(frame[2]) || 0;
      if (isOpen && isDecodable(frame)) inSession++;
      await platform.socket.say(frame);
      assert.doesNotMatch(agent.status.problem ?? "", /could not be written/);
    }
    await agent.close({ timeout: 0 });
    await reading;
    const next = await openAgent(CREDENTIAL, platform);
    await settle();
    next.receipts();
    await next.close({ timeout: 0 });
  }
  assert.ok(inSession > (ROUNDS * STEPS) / 3, `${inSession} frames have reached a session`);
  for (const one of ["message", "live", "subscription", "discontinuity", "state-lost", "stored", "unknown"])
    assert.ok(reached.has(one), one);
});
