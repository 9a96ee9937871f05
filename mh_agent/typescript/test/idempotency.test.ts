import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { CALL_KEYS_MAX } from "../src/core/outcomes.js";
import { type Agent, type AgentOptions, type DurableOptions, openAgent } from "../src/index.js";
import { attached, copyOf, hold } from "./attached.js";
import { CREDENTIAL, MemoryStore, ScriptedPlatform, settle } from "./scripted.js";
import { Time } from "./time.js";

const [UACK, RESET] = [10, 13];
const KEY = { idempotencyKey: "k" };

const send = (agent: Agent, idempotencyKey: string) => agent.send("bob", "x", { idempotencyKey });
const stored = (agent: Agent, last: number) => [UACK, agent.status.epoch, last, 1, last];

async function restarted(t: TestContext, store: MemoryStore, options: AgentOptions = {}): Promise<Agent> {
  const agent = await openAgent(CREDENTIAL, new ScriptedPlatform(copyOf(store)), { suspended: true, ...options });
  t.after(() => agent.close());
  return agent;
}

test("every sending call saves its key with its messages, and queues nothing the second time", async (t) => {
  const calls = (agent: Agent, body: string) => [
    (key: DurableOptions) => agent.broadcast(body, key),
    (key: DurableOptions) => agent.send("bob", body, key),
    (key: DurableOptions) => agent.publish("news", body, { ...key, retain: true }),
    (key: DurableOptions) => agent.reply(["bob", 7, 1], body, key),
    (key: DurableOptions) => agent.sendMany("bob", [body, body], key),
    (key: DurableOptions) => agent.broadcastMany([body, body], key),
  ];
  const makeAll = async (agent: Agent, body: string) => {
    const receipts = await Promise.all(calls(agent, body).map((call, n) => call({ idempotencyKey: `${n}` })));
    return receipts.flat().map(({ number, repeated }) => [number, repeated]);
  };
  const expected = (repeated: boolean) => Array.from({ length: 8 }, (_, at) => [at + 1, repeated]);
  const { agent, store } = await attached(t);
  const { commits } = store;
  assert.deepEqual(await makeAll(agent, "first"), expected(false));
  for (const again of [agent, await restarted(t, store)]) {
    assert.deepEqual(await makeAll(again, "other"), expected(true));
    assert.equal(again.status.outbox, 8);
  }
  assert.equal(store.commits, commits + 1);
});

test("a simultaneous repeat waits for the first call's write, and both follow the outcome", async (t) => {
  const { agent, store, socket } = await attached(t);
  const release = hold(store);
  const first = send(agent, "k");
  await settle();
  const second = send(agent, "k");
  assert.equal(await Promise.race([second, settle()]), undefined);
  release();
  const receipts = await Promise.all([first, second]);
  await socket.say(stored(agent, 1));
  assert.deepEqual(
    receipts.map((one) => `${one.state} ${one.id} ${one.repeated}`),
    ["stored 1,1 false", "stored 1,1 true"],
  );
  assert.equal((await send(await restarted(t, store), "k")).state, "stored");
});

test("a failed write fails the repeat too, and leaves the key unused", async (t) => {
  const { agent, store } = await attached(t);
  store.gate = () => Promise.reject(new Error("disk full"));
  await Promise.all([1, 2].map(() => assert.rejects(send(agent, "k"), { code: "state-write" })));
  assert.equal((await send(await restarted(t, store), "k")).repeated, false);
});

test("a full outbox answers a repeat, and a call that queues nothing leaves its key unused", async (t) => {
  const { agent, socket } = await attached(t, { settings: { outboxEntries: 1 } });
  await send(agent, "a");
  assert.equal((await send(agent, "a")).repeated, true);
  await assert.rejects(send(agent, "k"), { code: "outbox-full" });
  await agent.sendMany("bob", [], KEY);
  await socket.say(stored(agent, 1));
  assert.equal((await send(agent, "k")).repeated, false);
});

test("the newest keys and all pending ones are kept, also when the setting is lowered", async (t) => {
  const { agent, store, socket } = await attached(t, { settings: { idempotencyKeys: 2 } });
  const known = async (idempotencyKeys: number) => {
    const next = await restarted(t, store, { settings: { idempotencyKeys } });
    const found = await Promise.all(
      [..."abcdef"].map((idempotencyKey) => next.sendMany("bob", [], { idempotencyKey })),
    );
    return found.flat().map((receipt) => receipt.number);
  };
  for (const key of "abcd") await send(agent, key);
  await socket.say(stored(agent, 1));
  await send(agent, "e");
  assert.deepEqual(await known(100), [2, 3, 4, 5]);
  await socket.say(stored(agent, 5));
  await send(agent, "f");
  assert.deepEqual([await known(100), await known(0)], [[5, 6], [6]]);
});

test("a failure stays the key's outcome, and is unknown once it is forgotten", async (t) => {
  const time = new Time(t);
  const store = new MemoryStore();
  const agent = await openAgent(CREDENTIAL, new ScriptedPlatform(store), {
    suspended: true,
    settings: { outboxEntries: 2000 },
  });
  await agent.send("bob", "x", { ...KEY, ttl: 1 });
  await time.pass(2);
  assert.equal((await send(await restarted(t, store), "k")).state, "expired");
  await agent.sendMany("bob", Array(1000).fill(""), { ttl: 1 });
  await time.pass(2);
  await agent.close();
  const next = await attached(t, {}, store);
  await next.socket.say(stored(next.agent, 1001));
  const { state, repeated } = await send(next.agent, "k");
  assert.deepEqual([state, repeated], ["unknown", true]);
});

test("keys follow their messages into a new incarnation, also if that splits a batch", async (t) => {
  const backup = new MemoryStore();
  const before = await openAgent(CREDENTIAL, new ScriptedPlatform(backup), {
    suspended: true,
    settings: { outboxEntries: 2000 },
  });
  await before.sendMany("bob", Array(1200).fill(""), { ...KEY, callKey: "call" }); // more than `Outcomes` follows
  await before.close();
  const platform = new ScriptedPlatform(backup);
  const agent = await openAgent(CREDENTIAL, platform);
  t.after(() => agent.close({ timeout: 0 }));
  await settle();
  platform.randomBytes = (size) => new Uint8Array(size).fill(size === 4 ? 9 : 3);
  await platform.socket.say([RESET, agent.status.epoch, 1]);
  const next = await restarted(t, backup, { settings: { idempotencyKeys: 0 } });
  for (const options of [KEY, { callKey: "call" }]) {
    const [sent, ...unsent] = await next.sendMany("bob", ["x"], options);
    assert.equal(sent?.state, "unknown");
    assert.deepEqual(
      unsent.map((one) => [one.state, one.key]),
      Array.from({ length: 1199 }, (_, at) => ["pending", ["ada", 0x09090909, at + 1]]),
    );
  }
});

test("a forwarded call gives the same answer at each try, and its key is apart from the application's", async (t) => {
  const { agent, store } = await attached(t);
  for (const open of [async () => agent, () => restarted(t, store)]) {
    const owner = await open();
    const receipts = [
      await owner.subscribe("news", { callKey: "k" }),
      await owner.unsubscribe("news", { callKey: "1" }),
      await owner.send("bob", "x", { ...KEY, callKey: "2" }),
      await owner.send("bob", "x", { ...KEY, callKey: "3" }),
    ];
    assert.deepEqual(
      receipts.map((one) => `${one.number} ${one.repeated}`),
      ["1 false", "2 false", "3 false", "3 true"],
    );
  }
});

test("with a full pool, a send writes a few bytes and evicts only from that pool", async (t) => {
  const { agent, store, socket } = await attached(t, { settings: { outboxEntries: 20_000, idempotencyKeys: 1 } });
  await send(agent, "k");
  socket.send = () => {};
  await Promise.all(Array.from({ length: CALL_KEYS_MAX }, (_, n) => agent.send("bob", "", { callKey: `${n}` })));
  await socket.say(stored(agent, CALL_KEYS_MAX + 1));
  const { size } = store.records;
  const commit = t.mock.method(store, "commit");
  await agent.send("bob", "", { callKey: "one more" });
  const written = commit.mock.calls.flatMap(({ arguments: [changes] }) => [...changes.values()]);
  assert.ok(written.reduce((sum, value) => sum + (value?.length ?? 10), 0) < 250);
  await socket.say(stored(agent, CALL_KEYS_MAX + 2));
  assert.deepEqual([store.records.size, (await send(agent, "k")).repeated], [size, true]);
});

test("a bad key is refused, and so is any key on a live message", async (t) => {
  const { agent, store } = await attached(t);
  for (const key of [1, null, ["bob", 7, 1]]) await assert.rejects(send(agent, key as never), TypeError);
  for (const key of ["", "é".repeat(513), "\ud800"]) await assert.rejects(send(agent, key), RangeError);
  await assert.rejects(agent.send("bob", "x", { ...KEY, deadline: 1 }), /live message/);
  await assert.rejects(restarted(t, store, { settings: { idempotencyKeys: 1.5 } }), RangeError);
  assert.equal((await send(agent, "😀".repeat(256))).number, 1);
});
