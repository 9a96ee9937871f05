/** Acknowledgements in any order, parked events, and programs that forget `ack`. */

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type Agent, type AgentEvent, type Message, openAgent } from "../src/index.js";
import { EMPTY, latin1 } from "../src/wire/bytes.js";
import { decode } from "../src/wire/cbor.js";
import { attached, copyOf } from "./attached.js";
import { CREDENTIAL, type MemoryStore, mail, ScriptedPlatform, type ScriptedSocket, settle } from "./scripted.js";
import { Time } from "./time.js";

const PING = 4;
const shown = (events: AgentEvent[]) =>
  events.map((one) => `${(one as Message).text}${one.redelivered ? " again" : ""}`);
const pong = (end: number) => [11, 0, 0, [], 0, 0, EMPTY, 0, [], end];
const formatOf = (store: MemoryStore) => decode(store.records.get("format") ?? EMPTY);

/** Return a MSG with `count` messages behind position `at`. */
function many(at: number, count: number, body = latin1("secret"), ...more: unknown[]): unknown[] {
  const items = Array.from({ length: count }, (_, i) => [1, [1, at + i + 1, "bob", 7, at + i + 1, 1, body, ...more]]);
  return [9, at, at + count, items.flat()];
}

async function restarted(t: TestContext, store: MemoryStore): Promise<Agent> {
  const agent = await openAgent(CREDENTIAL, new ScriptedPlatform(copyOf(store)), { suspended: true });
  t.after(() => agent.close());
  return agent;
}

/** Return the list that receives the agent's warnings. */
function warnings(t: TestContext): string[] {
  const lines: string[] = [];
  t.mock.method(console, "warn", (line: string) => lines.push(line));
  return lines;
}

/** Let time pass, while the station answers every PING. */
async function idle(time: Time, socket: ScriptedSocket, seconds: number, end: number): Promise<void> {
  for (let left = seconds; left > 0;) {
    const before = socket.frames.length;
    left -= await time.pass(left, () => socket.frames.length > before);
    if (socket.frames.slice(before).some(([kind]) => kind === PING)) await socket.say(pong(end));
    if (left < 0.001) return;
  }
}

test("no way of reading acknowledges, and close says so", async (t) => {
  const logged = warnings(t);
  const { agent, socket } = await attached(t);
  await socket.say(mail("1", "2", "3", "4", "5", "6"));
  const events = [await agent.receive(), ...(await agent.receiveMany(1))];
  for await (const event of agent) if (events.push(event) === 4) break;
  for await (const event of agent.drain()) if (events.push(event) === 6) break;
  assert.deepEqual([shown(events), agent.status.unacknowledged], [["1", "2", "3", "4", "5", "6"], 6]);
  await agent.close();
  assert.match(logged.join("\n"), /^roamcast: ada: closed without 6 acknowledgements; call ack\(\)[^\n]*$/);
});

test("the option acknowledge accepts manual, and explains that auto is gone", async (t) => {
  await attached(t, { acknowledge: "manual" });
  await assert.rejects(attached(t, { acknowledge: "auto" as "manual" }), /remove the option.*call ack\(\)/);
});

test("Promise.all over a batch leaves exactly the hanging job, even if it has transferred its body", async (t) => {
  warnings(t);
  const { agent, store, socket } = await attached(t);
  await socket.say(mail("one", "hangs", "three"));
  const jobs = ((await agent.receiveMany(9)) as Message[]).map(async (event) => {
    structuredClone(event.body, { transfer: [event.body.buffer as ArrayBuffer] });
    if (event.text !== "hangs") await event.ack();
  });
  await Promise.all(jobs);
  assert.deepEqual([agent.status.parked, agent.status.unacknowledged, formatOf(store)], [1, 0, 2]);
  const next = await restarted(t, store);
  assert.deepEqual([next.status.parked, next.status.inHand], [1, 1]);
  assert.deepEqual(shown(await next.receiveMany(9)), ["hangs again"]);
});

test("parked events keep their order over several runs, and leave no record", async (t) => {
  warnings(t);
  const first = await attached(t);
  await first.socket.say(mail("1", "2", "3"));
  await (await first.agent.receiveMany(9))[2]?.ack();
  const { agent, store, socket } = await attached(t, {}, copyOf(first.store));
  await socket.say([9, 0, 2, [4, 5].flatMap((n) => [1, [1, n, "bob", 7, n, 1, latin1(`${n}`)]])]);
  const events = await agent.receiveMany(9);
  assert.deepEqual(shown(events), ["1 again", "2 again", "4", "5"]);
  await agent.ack([events[3], events[0]] as AgentEvent[]);
  assert.deepEqual(shown(await (await restarted(t, store)).receiveMany(9)), ["2 again", "4 again"]);
  await agent.ack(events);
  assert.deepEqual([[...store.records.keys()].filter((name) => name.startsWith("parked")), formatOf(store)], [[], 1]);
});

test("a list takes one write, a repeat and a live event none, and another agent's event is refused", async (t) => {
  const { agent, store, socket } = await attached(t);
  await socket.say(mail("one", "two"), [28, 2, [1, 1], "bob", 7, 1, "", 60e6, 1e15, EMPTY]);
  const events = await agent.receiveMany(9);
  const before = store.commits;
  await events[2]?.ack();
  await assert.rejects((await attached(t)).agent.ack(events), /events that this agent has delivered/);
  assert.deepEqual([events[2]?.type, agent.status.unacknowledged], ["live", 2]);
  await agent.ack(events.reverse());
  await events[1]?.ack();
  assert.deepEqual([store.commits - before, agent.status.unacknowledged, agent.status.parked], [1, 0, 0]);
});

test("a parked message waits for the station's clock, and is dropped if it has expired", async (t) => {
  warnings(t);
  const time = new Time(t);
  const first = await attached(t);
  await first.socket.say(many(0, 1, latin1("brief"), null, 1e15, 1e15 + 5e6));
  await first.socket.say(many(1, 2, latin1("lasting"), null, 1e15, 1e15 + 60e6));
  await (await first.agent.receiveMany(9))[2]?.ack();
  await first.agent.close();
  const platform = new ScriptedPlatform(first.store);
  const agent = await openAgent(CREDENTIAL, platform);
  t.after(() => agent.close());
  await settle();
  assert.equal(await agent.receive({ signal: abortedSoon() }).catch(() => "waits"), "waits");
  await platform.socket.welcome();
  time.freeze(6);
  assert.deepEqual([shown(await agent.receiveMany(9)), agent.status.parked], [["lasting again"], 1]);
});

function abortedSoon(): AbortSignal {
  const controller = new AbortController();
  void settle().then(() => controller.abort());
  return controller.signal;
}

for (const [limit, count, body] of [
  ["events", 1000, latin1("secret")],
  ["bytes", 42, new Uint8Array(200_000)],
] as const) {
  test(`the limit of parked ${limit} stops the delivery, but never an acknowledgement`, async (t) => {
    const logged = warnings(t);
    const time = new Time(t);
    const { agent, store, socket } = await attached(t);
    const step = limit === "bytes" ? 1 : 501;
    for (let at = 0; at < count + 2; at += step) await socket.say(many(at, step, body));
    await socket.say(many(count + 2, 1));
    const events = await agent.receiveMany(count + 2);
    await events.pop()?.ack();
    assert.equal((await restarted(t, store)).status.parked, count + 1);
    let next: AgentEvent | undefined;
    void agent.receive().then((event) => (next = event));
    await idle(time, socket, 31, count + 3);
    assert.match(agent.status.problem ?? "", /^delivery has stopped/);
    assert.deepEqual([next, logged.length], [undefined, 1]);
    await agent.ack(events.slice(0, 2));
    await settle();
    assert.deepEqual([next?.type, agent.status.problem], ["message", null]);
  });
}

const LARGE = [0, 1, 2, 3].map((at) => many(at, 1, new Uint8Array(200_000)));

/** Return a MSG with `count` packs of 128 empty messages, and then `singles` other messages. */
function packs(count: number, singles: number): unknown[] {
  const rest = [1, new Uint8Array(256), null, 0, 0, false, 128];
  const items = Array.from({ length: count }, (_, at) => [1, [1, at + 1, "bob", 7, 128 * (at + 1), ...rest]]);
  return [9, 0, count + singles, [...items.flat(), ...(many(count, singles)[3] as unknown[])]];
}

for (const [window, frames, end, isFull] of [
  ["is full of entries", [many(0, 512)], 512, true],
  ["has room for an entry", [many(0, 511)], 511, false],
  ["has room, because the oldest pack counts as one message", [packs(4, 126)], 130, false],
  ["is full of packs and entries", [packs(4, 127)], 131, true],
  ["is too small for the next message", LARGE, 5, true],
  ["is nearly full, while nothing else is waiting", LARGE, 4, false],
] as const) {
  test(`after 30 s without ack, listeners and the log say whether the window ${window}`, async (t) => {
    const logged = warnings(t);
    const time = new Time(t);
    const problems: (string | null)[] = [];
    const { agent, socket } = await attached(t, { onStatus: ({ problem }) => problems.push(problem) });
    await socket.say(...frames);
    const events = await agent.receiveMany(999);
    await idle(time, socket, 29.9, end);
    assert.deepEqual([problems.filter(Boolean), logged], [[], []]);
    await idle(time, socket, 0.2, end);
    const problem = `delivery has stopped, and waits for ${events.length} acknowledgements; call ack() on each event when it is done`;
    assert.equal(problems.at(-1), isFull ? problem : null);
    await idle(time, socket, 60, end);
    assert.deepEqual(logged, isFull ? [`roamcast: ada: ${problem}; the oldest is the message bob/7/1`] : []);
    await agent.ack(events);
    assert.equal(problems.at(-1), null);
  });
}

test("a waiting reader gets a message after one write, which has the token and the mark", async (t) => {
  const { agent, store, socket } = await attached(t);
  const commit = t.mock.method(store, "commit");
  const next = agent.receive();
  await settle();
  await socket.say(mail("one"));
  const event = await next;
  assert.deepEqual(
    commit.mock.calls.map(({ arguments: [changes] }) => ["token", "given"].filter((name) => changes?.has(name))),
    [["token", "given"]],
  );
  await event.ack();
  assert.equal(commit.mock.callCount(), 2);
});

test("a drain yields without waiting, and is complete only when its parked event is acknowledged too", async (t) => {
  const { agent, socket } = await attached(t);
  const [drain, events] = [agent.drain(), [] as AgentEvent[]];
  const loop = (async () => {
    for await (const event of drain) events.push(event);
  })();
  await socket.say(mail("one", "two"));
  await events[1]?.ack();
  for (let n = 0; n < 4; n++) await socket.say(pong(2));
  assert.deepEqual([events.length, drain.complete, agent.status.state], [2, false, "open"]);
  await events[0]?.ack();
  while (!socket.isClosed) await socket.say(pong(2));
  await loop;
  assert.deepEqual([drain.complete, drain.problem], [true, null]);
});

test("a drain whose events go to a pool is complete although later events are always unfinished", async (t) => {
  warnings(t);
  const time = new Time(t);
  const { agent, socket } = await attached(t);
  const [drain, events] = [agent.drain({ timeout: 10 }), [] as AgentEvent[]];
  const loop = (async () => {
    for await (const event of drain) events.push(event);
  })();
  await socket.say(many(0, 1));
  for (let n = 0; n < 2; n++) await socket.say(pong(1));
  for (let at = 1; at < 8 && !socket.isClosed; at++) {
    await socket.say(many(at, 1));
    await events[at - 1]?.ack();
    await socket.say(pong(at + 1));
  }
  assert.deepEqual([drain.complete, drain.problem], [true, null]);
  await time.pass(10);
  await loop;
});

test("a program that forgets ack holds a bounded number of events, although each session grants a window", async (t) => {
  warnings(t);
  const time = new Time(t);
  const { agent, platform } = await attached(t);
  const events: AgentEvent[] = [];
  for (let session = 0; session < 3; session++) {
    if (session) {
      agent.suspend();
      await settle();
      await time.pass(3);
      agent.resume();
      await settle();
      await platform.socket.welcome(events.length);
    }
    await platform.socket.say(many(events.length, 512));
    events.push(...(await agent.receiveMany(512)));
  }
  assert.equal(events.length, 1512);
  await idle(time, platform.socket, 31, 1536);
  assert.match(String(agent.status.problem), /^delivery has stopped/);
  await agent.ack(events);
  assert.equal((await agent.receiveMany(512)).length, 24);
});

for (const [what, count, size, isReported] of [
  ["has room for the largest message", 2, 140_000, false],
  ["is full in bytes", 4, 200_000, true],
  ["is full because of the headers", 3, 262_144, true],
] as const) {
  test(`a window that ${what} raises no alarm once nothing is waiting`, async (t) => {
    warnings(t);
    const time = new Time(t);
    const { agent, socket } = await attached(t);
    for (let at = 0; at < count; at++) await socket.say(many(at, 1, new Uint8Array(size)));
    await agent.receiveMany(count);
    await idle(time, socket, 31, count + 1);
    assert.equal(!!agent.status.problem, isReported);
    await idle(time, socket, 90, count);
    assert.equal(agent.status.problem, null);
  });
}

const CAUSES: Record<string, (agent: Agent, socket: ScriptedSocket) => unknown> = {
  "a station": (agent) => agent.networkChanged(),
  "queued messages to be sent": (agent) => agent.send("bob", "x"),
  "the backlog": () => {},
  "2 acknowledgements; call ack() on each event when it is done": (_, socket) => socket.say(mail("one", "two")),
};

for (const [cause, prepare] of Object.entries(CAUSES)) {
  test(`an unfinished drain says that it waited for ${cause}`, async (t) => {
    const logged = warnings(t);
    const time = new Time(t);
    const { agent, socket } = await attached(t);
    await prepare(agent, socket);
    const drain = agent.drain({ timeout: 0.1 });
    const loop = (async () => {
      for await (const _ of drain);
    })();
    await time.pass(0.2);
    await loop;
    assert.deepEqual([drain.complete, drain.problem], [false, `the drain has ended while it waited for ${cause}`]);
    assert.deepEqual(logged, cause.includes("ack()") ? [`roamcast: ada: ${drain.problem}`] : []);
  });
}
