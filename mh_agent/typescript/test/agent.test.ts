/** The order of writes, frames and events, which a real disk does not let a test control. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { generateKeys, type Message, openAgent } from "../src/index.js";
import { encode } from "../src/wire/cbor.js";
import { attached, copyOf, hold } from "./attached.js";
import { CREDENTIAL, MemoryStore, mail, ScriptedPlatform, settle } from "./scripted.js";

const DATA = 3;

test("no frame, event or result precedes its write", async (t) => {
  const { agent, store, socket } = await attached(t);
  await socket.say(mail("one"));
  const release = hold(store);
  const before = socket.frames.length;
  const done: unknown[] = [];
  const calls = [agent.send("bob", "x"), agent.receive()].map((call) => call.then((result) => done.push(result)));
  await settle();
  assert.deepEqual([done, socket.frames.length], [[], before]);
  release();
  await Promise.all(calls);
  assert.equal(socket.frames[before]?.[0], DATA);
});

test("a failed write stops the agent, and lets nothing out", async (t) => {
  const { agent, store, socket } = await attached(t);
  await socket.say(mail("one"));
  const event = await agent.receive();
  const before = socket.frames.length;
  store.gate = () => Promise.reject(new Error("disk full"));
  const failure = { code: "state-write", message: /disk full/ };
  await Promise.all(
    [event.ack(), agent.send("bob", "x"), agent.receive()].map((call) => assert.rejects(call, failure)),
  );
  store.gate = async () => {};
  await assert.rejects(agent.broadcast("y"), failure);
  assert.deepEqual([socket.frames.length, socket.isClosed], [before, true]);
  const next = await attached(t, {}, store);
  assert.deepEqual(next.agent.receipts(), []);
});

test("a reply and its acknowledgement share one write", async (t) => {
  const { agent, store, socket } = await attached(t);
  await socket.say(mail("one"));
  const event = (await agent.receive()) as Message;
  const before = store.commits;
  await Promise.all([agent.reply(event, "thanks"), event.ack()]);
  assert.equal(store.commits, before + 1);
});

test("the event at which a loop fails stays held, because a pool may have it, and comes in the next run", async (t) => {
  const { agent, store, socket } = await attached(t);
  await socket.say(mail("one", "two"));
  await assert.rejects(async () => {
    for await (const _ of agent) throw new Error("handler");
  }, /handler/);
  const events = (await agent.receiveMany(5)) as Message[];
  await agent.ack(events);
  const again = (await (await attached(t, {}, copyOf(store))).agent.receiveMany(5)) as Message[];
  assert.deepEqual(
    [...events, ...again].map((event) => `${event.text} ${event.redelivered}`),
    ["two false", "one true"],
  );
});

test("an aborted wait loses no event", async (t) => {
  const { agent, socket } = await attached(t);
  const controller = new AbortController();
  const waiting = agent.receive({ signal: controller.signal });
  controller.abort();
  await assert.rejects(waiting, { name: "AbortError" });
  await socket.say(mail("one"));
  assert.equal(((await agent.receive()) as Message).text, "one");
});

test("an acknowledgement between sessions is in the token after a crash", async (t) => {
  const { agent, store, socket } = await attached(t);
  await socket.say(mail("one", "two"));
  const [first] = await agent.receiveMany(2);
  agent.networkChanged();
  await settle();
  await first?.ack();
  const next = await attached(t, {}, copyOf(store));
  assert.deepEqual(next.socket.frames[0]?.[11], [
    [0, 1],
    [0, 1],
    [0, 2],
  ]);
});

test("without a token, an acknowledgement between sessions survives a crash", async (t) => {
  const { agent, store, socket } = await attached(t, {}, new MemoryStore(), false);
  await socket.say(mail("one", "two"));
  const [first] = await agent.receiveMany(2);
  agent.networkChanged();
  await settle();
  await first?.ack();
  const next = await attached(t, {}, copyOf(store), false);
  await next.socket.say(mail("one", "two"));
  const events = (await next.agent.receiveMany(5)) as Message[];
  assert.deepEqual(
    events.map((event) => `${event.text} ${event.redelivered}`),
    ["two true"],
  );
});

test("after RESET, a sent message is unknown and an unsent one is renumbered", async (t) => {
  const { agent, platform } = await attached(t);
  const sent = await agent.send("bob", "sent");
  agent.networkChanged();
  const unsent = await agent.send("bob", "unsent");
  await settle();
  platform.randomBytes = (size) => new Uint8Array(size).fill(size === 4 ? 9 : 3);
  await platform.socket.say([13, agent.status.epoch]);
  assert.deepEqual([sent.state, unsent.state, unsent.key], ["unknown", "pending", ["ada", 0x09090909, 1]]);
  assert.equal((await agent.receive()).type, "state-lost");
});

test("a receipt that is asked for while its message is being renumbered is kept up to date", async (t) => {
  const { agent, platform, store } = await attached(t);
  agent.networkChanged();
  const first = await agent.send("bob", "unsent");
  await settle();
  platform.randomBytes = (size) => new Uint8Array(size).fill(size === 4 ? 9 : 3);
  const release = hold(store);
  await platform.socket.say([13, agent.status.epoch]);
  const [second] = agent.receipts();
  const flushed = agent.flush();
  release();
  await settle();
  await platform.socket.welcome();
  await platform.socket.say([10, agent.status.epoch, 1, 1, 5]);
  assert.deepEqual([first.state, second?.state], ["stored", "stored"]);
  assert.equal(await flushed, true);
});

test("drain yields the backlog, waits for the station's confirmation, and suspends", async (t) => {
  const { agent, socket } = await attached(t);
  const drain = agent.drain();
  const texts: string[] = [];
  const loop = (async () => {
    for await (const event of drain) {
      texts.push((event as Message).text);
      await event.ack();
    }
  })();
  const pong = [11, 2, 0, [], 0, 0, new Uint8Array(), 0, [], 2];
  await socket.say(mail("one", "two"));
  await socket.say(pong);
  assert.equal(drain.complete, false);
  await socket.say(pong);
  await loop;
  assert.deepEqual([texts, drain.complete, agent.status.state], [["one", "two"], true, "off"]);
});

test("bad arguments are refused, and use no number", async (t) => {
  const { agent } = await attached(t, { settings: { outboxEntries: 2 } });
  await assert.rejects(agent.send("", "x"), { code: "bad-addressee" });
  await assert.rejects(agent.publish("a\nb", "x"), { code: "bad-addressee" });
  await assert.rejects(agent.broadcast(new Uint8Array(1 + (256 << 10))), { code: "message-too-large" });
  await assert.rejects(agent.broadcast("x", { headers: { "": "x" } }), { code: "bad-headers" });
  await assert.rejects(agent.broadcastMany(["a", "b", "c"]), { code: "outbox-full" });
  await assert.rejects(agent.broadcast({} as string), TypeError);
  await assert.rejects(agent.broadcast("x", { ttl: Number.NaN }), RangeError);
  await assert.rejects(agent.broadcast("x", { ttl: 1, deadline: 1 }), RangeError);
  assert.throws(() => agent.move("s9"), { code: "unknown-station" });
  assert.equal((await agent.broadcast("x")).number, 1);
});

test("credentials are accepted as editors save them, and refused without showing the secret", async () => {
  const open = (text: string, options = {}) => openAgent(text, new ScriptedPlatform(), { suspended: true, ...options });
  await (await open(`\ufeff${CREDENTIAL.replaceAll("\n", "\r\n")}`)).close();
  await assert.rejects(open(CREDENTIAL, { secretKey: generateKeys().secretKey }), /another key/);
  await assert.rejects(open(CREDENTIAL, { relays: ["https://example.org"] }), RangeError);
  await assert.rejects(open(CREDENTIAL.replace('secret = "', "secret = ")), { message: /^[^\n]* not TOML[^\n]*$/ });
});

test("a state of another host or of a later format is refused", async () => {
  const platform = new ScriptedPlatform();
  await (await openAgent(CREDENTIAL, platform, { suspended: true })).close();
  await assert.rejects(openAgent(CREDENTIAL.replace('"ada"', '"eve"'), platform), /belongs to test\/ada/);
  platform.store.records.set("format", encode(3));
  await assert.rejects(openAgent(CREDENTIAL, platform), /later release/);
});

test("a station below host link 1.7 gets no message, and the status names it", async (t) => {
  const platform = new ScriptedPlatform();
  const agent = await openAgent(CREDENTIAL, platform);
  t.after(() => agent.close({ timeout: 0 }));
  const receipt = await agent.send("bob", "kept", { headers: { a: "b" } });
  await settle();
  const old = platform.socket;
  await old.welcome(0, { grant: null, lifetimes: false });
  assert.match(agent.status.problem ?? "", /station s1 is too old for this agent; upgrade/);
  assert.deepEqual([old.frames.length, receipt.state], [1, "pending"]);
  agent.networkChanged();
  await settle();
  await platform.socket.welcome();
  assert.deepEqual([agent.status.problem, platform.socket.frames.filter(([kind]) => kind === 3).length], [null, 1]);
});

test("presence with the highest epoch leaves a state that opens", async (t) => {
  const { agent, store, socket } = await attached(t);
  await socket.say([9, 0, 1, [1, [1, 1, "bob", 7, 2 ** 63, 14, new Uint8Array(), "$presence/bob", 1]]]);
  const event = await agent.receive();
  assert.equal(event.type, "presence");
  await event.ack();
  await attached(t, {}, copyOf(store));
});
