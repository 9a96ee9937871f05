/** HELLO states how far the agent has sent to each station. A number that is too low would cause a false RESET. */

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { forSending } from "../src/client/unsent-records.js";
import { openAgent } from "../src/index.js";
import { decode, encode } from "../src/wire/cbor.js";
import { attached, copyOf, hold } from "./attached.js";
import { CREDENTIAL, MemoryStore, ScriptedPlatform, settle } from "./scripted.js";

const [HELLO, DATA, UACK, RESET] = [1, 3, 10, 13];
const SENT_TO = 15;

/** Its only station has slot 3, and the address and key of the usual one. */
const AT_SLOT_3 = CREDENTIAL.replace("slot = 1", "slot = 3").replace("last = 1", "last = 3");

/** Start an agent on what a crash would leave of `before`. Its HELLO is unanswered. */
async function restarted(t: TestContext, before: MemoryStore, credential = CREDENTIAL) {
  const store = copyOf(before);
  store.records.delete("stations"); // so that the credential chooses the station
  const platform = new ScriptedPlatform(store);
  const agent = await openAgent(credential, platform);
  t.after(() => agent.close({ timeout: 0 }));
  await settle();
  return { agent, store, platform, socket: platform.socket, sentTo: sentTo(platform) };
}

const sentTo = ({ socket }: ScriptedPlatform) => socket.frames.find(([kind]) => kind === HELLO)?.[SENT_TO];

/** Return an agent that has sent two messages to slot 1, and those and a third to slot 3. None is confirmed. */
async function moved(t: TestContext) {
  const first = await attached(t);
  await first.agent.sendMany("bob", ["one", "two"]);
  const second = await restarted(t, first.store, AT_SLOT_3);
  assert.deepEqual(second.sentTo, [0, 2]);
  await second.socket.welcome();
  await second.agent.send("bob", "three");
  return second;
}

test("each station is named with its highest number, until that is confirmed", async (t) => {
  const { agent, store, socket } = await moved(t);
  for (const [confirmed, expected] of [[0, 2, 0, 3], [0, 2, 0, 3], [0, 0, 0, 3], [0]].entries()) {
    if (confirmed) await socket.say([UACK, agent.status.epoch, confirmed, 3, confirmed]);
    assert.deepEqual((await restarted(t, store)).sentTo, expected);
  }
});

test("a message that was queued without a session has gone to no station", async (t) => {
  const { agent, store, sentTo } = await restarted(t, new MemoryStore());
  await agent.send("bob", "waiting");
  assert.deepEqual([sentTo, (await restarted(t, store)).sentTo], [[0], [0]]);
});

test("a message is resent to another station only when that is durable", async (t) => {
  const first = await attached(t);
  await first.agent.send("bob", "one");
  const { store, socket } = await restarted(t, first.store, AT_SLOT_3);
  const hasSent = () => socket.frames.some(([kind]) => kind === DATA);
  const release = hold(store);
  await socket.welcome();
  const whileWriting = [hasSent(), (await restarted(t, store)).sentTo];
  release();
  assert.deepEqual(whileWriting, [false, [0, 1]]);
  await settle();
  assert.deepEqual([hasSent(), (await restarted(t, store)).sentTo], [true, [0, 1, 0, 1]]);
});

test("the stations of a signed-out user's outbox are kept", async (t) => {
  const kept = new MemoryStore();
  await kept.commit(forSending((await moved(t)).store.records));
  assert.deepEqual((await restarted(t, kept)).sentTo, [0, 2, 0, 3]);
});

test("a new incarnation has sent nothing", async (t) => {
  const { agent, store, socket, platform } = await restarted(t, (await moved(t)).store);
  await socket.say([RESET, agent.status.epoch, 3]);
  await settle();
  assert.deepEqual([sentTo(platform), (await restarted(t, store)).sentTo], [[0], [0]]);
});

test("a state of an earlier release may have sent its messages to every station", async (t) => {
  const earlier = copyOf((await moved(t)).store);
  const { sentTo: _, ...numbers } = decode(earlier.records.get("numbers") as Uint8Array) as Record<string, unknown>;
  earlier.records.set("numbers", encode(numbers));
  const { agent, store, socket, sentTo } = await restarted(t, earlier);
  assert.deepEqual(sentTo, [3]);
  await socket.welcome();
  await agent.send("bob", "four");
  assert.deepEqual((await restarted(t, store)).sentTo, [3, 4]);
  await socket.say([UACK, agent.status.epoch, 3, 1, 3]);
  assert.deepEqual((await restarted(t, store)).sentTo, [0, 4]);
});
