/** Several readers of one agent, and calls that are aborted. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Agent, type AgentEvent, type Message, openAgent } from "../src/index.js";
import { EMPTY } from "../src/wire/bytes.js";
import { attached, hold } from "./attached.js";
import { CREDENTIAL, mail, ScriptedPlatform, settle } from "./scripted.js";
import { Time } from "./time.js";

const textOf = (event: AgentEvent) => (event as Message).text;
const pong = (end: number) => [11, end, 0, [], 0, 0, EMPTY, 0, [], end];

async function microtasks(count: number): Promise<void> {
  for (let n = 0; n < count; n++) await null;
}

async function each(events: AsyncIterable<AgentEvent>, handle: (event: AgentEvent) => unknown): Promise<void> {
  for await (const event of events) await handle(event);
}

const READERS: Record<string, (agent: Agent, signal: AbortSignal, shown: string[]) => Promise<unknown>> = {
  events: (agent, signal, shown) => each(agent.events({ signal }), (one) => signal.aborted || shown.push(textOf(one))),
  drain: (agent, signal, shown) => each(agent.drain({ signal }), (one) => signal.aborted || shown.push(textOf(one))),
  receiveMany: async (agent, signal, shown) => shown.push(...(await agent.receiveMany(2, { signal })).map(textOf)),
};

for (const [name, read] of Object.entries(READERS)) {
  test(`whenever ${name} is aborted, the next loop gets the rest in order`, async (t) => {
    const { agent, socket } = await attached(t);
    for (let ticks = 0; ticks < 50; ticks++) {
      const items = [1, 2, 3].flatMap((n) => [
        1,
        [1, 3 * ticks + n, "bob", 7, 3 * ticks + n, 1, Uint8Array.of(48 + n)],
      ]);
      await socket.say([9, 3 * ticks, 3 * ticks + 3, items]);
      const [first, second] = [new AbortController(), new AbortController()];
      const shown: string[] = [];
      const calls = [read(agent, first.signal, shown).catch(() => {})];
      await microtasks(ticks);
      first.abort();
      calls.push(each(agent.events(second), (event) => shown.push(textOf(event))));
      await settle();
      second.abort();
      await Promise.allSettled(calls);
      assert.deepEqual(shown, ["1", "2", "3"], `after ${ticks} microtasks`);
    }
  });
}

for (const exit of ["continue", "break"]) {
  test(`an aborted loop's ${exit} does not affect the event that its successor has`, async (t) => {
    for (let ticks = 0; ticks < 30; ticks++) {
      const { agent, socket } = await attached(t);
      await socket.say(mail("one", "two"));
      const controller = new AbortController();
      const [aborted, successor] = [agent.events(controller), agent.events()];
      const isHandled = aborted.next().then(
        () => !controller.signal.aborted,
        () => false,
      );
      await microtasks(ticks);
      controller.abort();
      if (await isHandled) return;
      assert.equal(((await successor.next()).value as Message).text, "one");
      await (exit === "break" ? aborted.return() : aborted.next()).catch(() => {});
      assert.equal(textOf(await agent.receive()), "two", `after ${ticks} microtasks`);
    }
    assert.fail("the event never arrived before the abort");
  });
}

test("a read that is aborted during its write rejects at once, and a waiting reader gets its event as new", async (t) => {
  const { agent, store, socket } = await attached(t);
  await socket.say(mail("one", "two"));
  const release = hold(store);
  const controller = new AbortController();
  const [aborted, waiting] = [agent.receive(controller), agent.receive()];
  await settle();
  controller.abort();
  await assert.rejects(aborted, { name: "AbortError" });
  release();
  assert.deepEqual([textOf(await waiting), (await waiting).redelivered], ["one", false]);
});

test("an aborted read passes its live messages on in their place, while they are in time", async (t) => {
  const time = new Time(t);
  const { agent, socket } = await attached(t);
  const live = (n: number, seconds: number) => [
    28,
    1,
    [n, 1],
    "bob",
    7,
    1,
    "",
    seconds * 1e6,
    1e15,
    Uint8Array.of(48 + n),
  ];
  await socket.say(mail("1"), live(2, 60), live(3, 0.5), live(4, 60));
  const controller = new AbortController();
  const aborted = agent.receiveMany(9, controller);
  controller.abort();
  await assert.rejects(aborted, { name: "AbortError" });
  await time.pass(1);
  assert.deepEqual((await agent.receiveMany(9)).map(textOf), ["1", "2", "4"]);
});

for (const step of ["openStore", "load", "commit"] as const) {
  test(`an open that is aborted during ${step} rejects, and releases its store and sockets`, async (t) => {
    const platform = new ScriptedPlatform();
    const controller = new AbortController();
    const owner = step === "openStore" ? platform : platform.store;
    const real = Reflect.get(owner, step);
    Reflect.set(owner, step, (...given: unknown[]) => real.apply(owner, given).finally(() => controller.abort()));
    const close = t.mock.method(platform.store, "close");
    const opening = openAgent(CREDENTIAL, platform, { signal: controller.signal });
    await assert.rejects(
      opening.then((agent) => agent.close()),
      { name: "AbortError" },
    );
    assert.deepEqual([close.mock.callCount(), platform.sockets.filter((one) => !one.isClosed)], [1, []]);
  });
}

test("simultaneous drains keep the order, all complete, and suspend", async (t) => {
  const { agent, socket } = await attached(t);
  const saved: string[] = [];
  const save = async (event: AgentEvent) => {
    if (textOf(event) === "question") await settle();
    saved.push(textOf(event));
    await event.ack();
  };
  const drains = [agent.drain(), agent.drain(), agent.drain()];
  const loops = drains.map((drain) => each(drain, save));
  await socket.say(mail("question", "answer", "thanks"));
  while (!socket.isClosed) await socket.say(pong(3));
  await Promise.all(loops);
  assert.deepEqual(saved, ["question", "answer", "thanks"]);
  assert.deepEqual([drains.map((drain) => drain.complete), agent.status.state], [[true, true, true], "off"]);
});

test("a waiting drain goes on after another has failed, and waits for that one's event", async (t) => {
  const time = new Time(t);
  const { agent, socket } = await attached(t);
  const saved: string[] = [];
  const [failing, waiting] = [agent.drain(), agent.drain({ timeout: 0.1 })];
  const loops = Promise.allSettled([
    each(failing, () => Promise.reject(new Error("disk full"))),
    each(waiting, (event) => saved.push(textOf(event)) && event.ack()),
  ]);
  await socket.say(mail("question", "answer"));
  for (let n = 0; n < 4; n++) await socket.say(pong(2));
  await time.pass(0.2);
  assert.deepEqual([(await loops)[0].status, saved], ["rejected", ["answer"]]);
  assert.match(`${failing.problem}. ${waiting.problem}`, /loop was left.*waited for 1 acknowledgement;/);
});

for (const isResumed of [false, true]) {
  test(`a drain that times out leaves the link to a longer one${isResumed ? ", and resume keeps it" : ""}`, async (t) => {
    const time = new Time(t);
    const { agent, socket } = await attached(t);
    const drains = [agent.drain(), agent.drain({ timeout: 0.1 })];
    const loops = drains.map((drain) => each(drain, () => {}));
    await time.pass(0.15);
    if (isResumed) agent.resume();
    for (let n = 0; n < 3; n++) await socket.say(pong(0));
    await Promise.all(loops);
    assert.deepEqual(
      [drains.map((drain) => drain.complete), agent.status.state],
      [[true, false], isResumed ? "open" : "off"],
    );
  });
}

test("catchUp waits for the application's loop and its replies, and leaves the link open", async (t) => {
  const { agent, socket } = await attached(t);
  const caughtUp = Promise.all([agent.catchUp(), agent.catchUp()]);
  const answered = async () => {
    for (let n = 0; n < 4; n++) await socket.say(pong(1));
    return Promise.race([caughtUp, settle()]);
  };
  await socket.say(mail("job"));
  assert.deepEqual([await answered(), agent.status.inHand], [undefined, 1]);
  void each(agent, (event) => Promise.all([agent.reply(event as Message, "done"), event.ack()]));
  assert.equal(await answered(), undefined);
  await socket.say([10, agent.status.epoch, 1, 1, 2]);
  assert.deepEqual([await answered(), agent.status.state], [[true, true], "open"]);
  const late = agent.catchUp();
  assert.equal(await agent.catchUp({ timeout: 0.001 }), false);
  await agent.close();
  assert.equal(await late, false);
});

test("catchUp and drain wait for an event that a loop has had since an earlier session", async (t) => {
  new Time(t);
  const { agent, platform } = await attached(t);
  const reattach = async (at: number) => {
    await agent.suspend();
    agent.resume();
    await settle();
    await platform.socket.welcome(at);
  };
  await reattach(0);
  await platform.socket.say(mail("makes the token valid", "slow"));
  const loop = agent.events();
  await (await loop.next()).value?.ack();
  const slow = (await loop.next()).value as Message;
  await reattach(2);
  const results: boolean[] = [];
  const drain = agent.drain();
  void agent.catchUp().then((isComplete) => results.push(isComplete));
  void each(drain, () => {}).then(() => results.push(drain.complete));
  for (let n = 0; n < 6; n++) await platform.socket.say(pong(2));
  assert.deepEqual(results, []);
  await slow.ack();
  for (let n = 0; n < 6; n++) await platform.socket.say(pong(2));
  assert.deepEqual(results, [true, true]);
});

/** Return a MSG with one message for each lifetime in seconds. Its text is its position. */
function expiring(...lifetimes: number[]): unknown[] {
  const item = (n: number, ttl: number) => [1, n, "bob", 7, n, 1, Uint8Array.of(48 + n), null, 1e15, 1e15 + ttl * 1e6];
  return [9, 0, lifetimes.length, lifetimes.flatMap((ttl, at) => [1, item(at + 1, ttl)])];
}

for (const reader of ["receiveMany", "drain"]) {
  test(`${reader} skips events that expire during its write`, async (t) => {
    const time = new Time(t);
    const { agent, store, socket } = await attached(t);
    await socket.say(expiring(1, 60, 1), [28, 3, [1, 1], "bob", 7, 1, "", 1e6, 1e15, EMPTY]);
    const release = hold(store);
    const seen: AgentEvent[] = [];
    if (reader === "drain") void each(agent.drain(), (event) => seen.push(event));
    else void agent.receiveMany(9).then((events) => seen.push(...events));
    await settle();
    time.freeze(2);
    release();
    await settle();
    assert.deepEqual(seen.map(textOf), ["2"]);
    assert.deepEqual([agent.status.unacknowledged, agent.status.parked], [0, 1]);
    await seen[0]?.ack();
    assert.deepEqual([agent.status.parked, agent.status.live.expired], [0, 1]);
  });
}

test("after a step of the wall clock during a read's write, the station's clock decides on expiry", async (t) => {
  const time = new Time(t);
  const { agent, store, socket } = await attached(t);
  await socket.say(expiring(1, 4));
  const release = hold(store);
  const reading = agent.receiveMany(9);
  await settle();
  time.step(5);
  release();
  await settle();
  for (let n = 0; n < 2; n++) await socket.say([11, 2, 0, [], 1e15 + 2e6]);
  assert.deepEqual((await reading).map(textOf), ["2"]);
});
