/** The link's timers, against a scripted station and with clocks that the test moves. */

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { Message } from "../src/index.js";
import { EMPTY, latin1 } from "../src/wire/bytes.js";
import { attached } from "./attached.js";
import { type ScriptedSocket, settle } from "./scripted.js";
import { Time } from "./time.js";

const [PING, UACK, LIVE_FLOW] = [4, 10, 91];
/** The station's clock in WELCOME. */
const START = 1e15;

const sent = (socket: ScriptedSocket, kind: number) => socket.frames.filter(([first]) => first === kind);
const pong = (seconds: number) => [11, 0, 0, [], START + seconds * 1e6];
const mailFor = (seconds: number) => [
  ...[9, 0, 1],
  [1, [1, 1, "bob", 7, 1, 1, latin1("limited"), null, START, START + seconds * 1e6]],
];
const live = (n: number, seconds: number) => [28, 0, [n, 1], "bob", 7, 1, "", 60e6, START + seconds * 1e6, EMPTY];

/** Answer the pings that follow traffic, until there is none for `quiet` seconds. Return the clock's reading. */
async function answerPings(time: Time, socket: ScriptedSocket, seconds: number, quiet: number) {
  for (;;) {
    socket.frames.length = 0;
    seconds += await time.pass(quiet, () => sent(socket, PING).length === 1);
    if (!sent(socket, PING).length) return seconds;
    await socket.say(pong(seconds));
  }
}

/** Return an agent that has been idle for 20 s of the 240 s until its next PING. */
async function idle(t: TestContext) {
  const time = new Time(t);
  const scene = await attached(t);
  return { ...scene, time, seconds: await answerPings(time, scene.socket, 0, 20) };
}

for (const how of ["step", "freeze"] as const) {
  test(`after sleep, a dead link is replaced within seconds (${how})`, async (t) => {
    const { agent, socket, platform, time } = await idle(t);
    time[how](3600);
    await agent.send("bob", "awake");
    assert.equal(sent(socket, PING).length, 1);
    assert.ok((await time.pass(300, () => platform.socket !== socket)) < 3);
  });
}

test("a link that has survived sleep is kept", async (t) => {
  const { agent, socket, platform, time, seconds } = await idle(t);
  time.step(3600);
  agent.resume();
  await settle();
  await socket.say(pong(seconds + 3600));
  await time.pass(60);
  assert.deepEqual([platform.sockets.length, agent.status.state], [1, "open"]);
});

for (const isSleep of [false, true]) {
  const outcome = isSleep ? "sleep lets a received message expire" : "a clock correction expires no received message";
  test(`${outcome}, also with a PING outstanding`, async (t) => {
    const time = new Time(t);
    const { agent, socket } = await attached(t);
    await socket.say(mailFor(600));
    const seconds = await time.pass(60, () => sent(socket, PING).length === 1);
    time.step(3600);
    const received = agent.receive().then((event) => (event as Message).text, String);
    await socket.say(pong(seconds));
    await socket.say(pong(isSleep ? seconds + 3600 : seconds));
    await agent.close();
    assert.match(await received, isSleep ? /closed/ : /limited/);
  });

  test(`${outcome}, also one that a failed handler has left`, async (t) => {
    const time = new Time(t);
    const { agent, socket } = await attached(t);
    await socket.say(mailFor(600));
    for await (const _ of agent.batches(() => 1)) break;
    time.step(3600);
    const received = agent.receive().then((event) => (event as Message).text, String);
    await socket.say(pong(isSleep ? 3600 : 0));
    await agent.close();
    assert.match(await received, isSleep ? /closed/ : /limited/);
  });
}

test("reports replace the pings between them until the host asks something", async (t) => {
  const time = new Time(t);
  const { agent, platform } = await attached(t);
  agent.networkChanged();
  await settle();
  const { socket } = platform;
  await socket.welcome(-1);
  const pingsAfterMessage = async (seconds: number) => {
    const { number } = await agent.send("bob", "x");
    await socket.say([UACK, agent.status.epoch, number, 1, number]);
    const before = sent(socket, PING).length;
    for (let answered = before, second = 0; second < seconds; second++) {
      await time.pass(1);
      for (; answered < sent(socket, PING).length; answered++) await socket.say([11, -1, 0, []]);
    }
    return sent(socket, PING).length - before;
  };
  for (let report = 0; report < 6; report++) await pingsAfterMessage(10);
  let pings = 0;
  for (let report = 0; report < 9; report++) pings += await pingsAfterMessage(10);
  assert.equal(pings, 3);
  await pingsAfterMessage(2);
  assert.equal(await pingsAfterMessage(10), 3);
});

test("the idle ping shortens behind a proxy that drops idle connections, until the network changes", async (t) => {
  const { agent, socket, platform, time, seconds } = await idle(t);
  await time.pass(40);
  socket.close();
  await settle();
  await platform.socket.welcome();
  assert.equal(agent.status.pingIdle, 20);
  await answerPings(time, platform.socket, seconds + 40, 15);
  assert.equal(await time.pass(300, () => sent(platform.socket, PING).length === 1), 5);
  agent.networkChanged();
  assert.equal(agent.status.pingIdle, 240);
});

test("live messages that arrive late are paused until a PONG shows that the link is empty", async (t) => {
  const time = new Time(t);
  const { socket } = await attached(t);
  await time.pass(0.5);
  await socket.say(live(1, 0));
  assert.deepEqual(sent(socket, LIVE_FLOW), []);
  await time.pass(2);
  await socket.say(live(2, 0), live(3, 0));
  assert.deepEqual([sent(socket, LIVE_FLOW), sent(socket, PING).length], [[[LIVE_FLOW, true]], 1]);
  await socket.say(pong(3));
  assert.deepEqual(sent(socket, LIVE_FLOW)[1], [LIVE_FLOW, false]);
});

test("outgoing live messages are dropped while their PING is late", async (t) => {
  const time = new Time(t);
  const { agent, socket } = await attached(t);
  const send = async () => {
    const { state, reason } = await agent.broadcast(new Uint8Array(2000), { deadline: 10 });
    await settle();
    return reason || state;
  };
  await time.pass(1);
  assert.deepEqual([await send(), await send(), sent(socket, PING).length], ["sent", "sent", 1]);
  await time.pass(1.5);
  assert.equal(await send(), "congested");
  await socket.say(pong(2));
  assert.equal(await send(), "congested");
  await socket.say(pong(2));
  assert.equal(await send(), "sent");
});
