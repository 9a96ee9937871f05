/** Dials through gaps and slow links, the reasons of failed ones, and the services that an application supplies. */

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import sodium from "libsodium-wrappers";
import { type AgentOptions, generateKeys, type Message, openAgent, type Socket } from "../src/index.js";
import { concat, latin1 } from "../src/wire/bytes.js";
import { command, sharedKey } from "../src/wire/curve.js";
import { PORTABLE } from "../src/wire/primitives.js";
import { framed } from "../src/wire/zmtp.js";
import { attached } from "./attached.js";
import { filled } from "./recording.js";
import { CREDENTIAL, mail, OPENING_ANSWER, ScriptedPlatform, settle } from "./scripted.js";
import { Time } from "./time.js";

await sodium.ready;

/** A socket to which nothing happens unless the test says so. */
class ManualSocket implements Socket {
  binaryType = "";
  private readonly listeners = new Map<string, (event: never) => void>();
  send() {}
  close() {}

  addEventListener(type: string, listener: (event: never) => void) {
    this.listeners.set(type, listener);
  }

  emit(type: string, event = {}) {
    this.listeners.get(type)?.(event as never);
  }
}

/** Open an agent, and pass each of its sockets to `serve`. */
async function dialling(t: TestContext, serve: (socket: ManualSocket) => void, options: AgentOptions = {}) {
  const platform = {
    ...new ScriptedPlatform(),
    openSocket(): Socket {
      const socket = new ManualSocket();
      queueMicrotask(() => serve(socket));
      return socket;
    },
  };
  const agent = await openAgent(CREDENTIAL, platform, { crypto: sodium, ...options });
  t.after(() => agent.close({ timeout: 0 }));
  return { agent, platform };
}

/** Connect sockets one at a time, as a browser does. `secondsAt` gives the duration of a dial that starts now. */
async function inBrowser(t: TestContext, secondsAt: (now: number) => number) {
  const time = new Time(t);
  Object.assign(globalThis, { isSecureContext: true });
  t.after(() => Reflect.deleteProperty(globalThis, "isSecureContext"));
  const { setTimeout } = globalThis; // the fake one, also while the test cleans up
  const start = performance.now();
  let queue: ManualSocket[] = [];
  let isAccepted = false;
  const connect = (socket: ManualSocket | undefined) => {
    const accept = () => {
      if (!socket || queue[0] !== socket) return;
      isAccepted = true;
      socket.emit("open");
    };
    setTimeout(accept, 1000 * secondsAt((performance.now() - start) / 1000));
  };
  const { agent } = await dialling(t, (socket) => {
    if (queue.push(socket) === 1) connect(socket);
    socket.close = () => {
      const [first] = queue;
      queue = queue.filter((one) => one !== socket);
      if (first === socket) connect(queue[0]);
    };
  });
  const untilAccepted = () => {
    isAccepted = false;
    return time.pass(200, () => isAccepted);
  };
  return { agent, time, untilAccepted, isAccepted: () => isAccepted };
}

for (const [gap, limit] of [
  [2, 7],
  [10, 25],
] as const) {
  test(`in a browser, a gap of ${gap} s costs less than ${limit} s`, async (t) => {
    const { untilAccepted } = await inBrowser(t, (now) => (now < gap ? 1000 : 0.1));
    assert.ok((await untilAccepted()) < limit);
  });
}

for (const [seconds, delay] of [
  [4, 0],
  [9, 7],
  [35, 20],
] as const) {
  test(`in a browser, a dial of ${seconds} s gets through, and the next one is not interrupted`, async (t) => {
    const { agent, untilAccepted } = await inBrowser(t, () => seconds);
    assert.ok((await untilAccepted()) <= seconds + delay);
    await agent.suspend();
    agent.resume();
    assert.equal(await untilAccepted(), seconds);
  });
}

test("in a browser, a drain passes a socket that hangs within 5 s, although the patience has grown", async (t) => {
  const { agent, time, untilAccepted } = await inBrowser(t, (now) => (now < 20 ? 1000 : 0.1));
  await time.pass(20);
  void agent.catchUp({ timeout: 8 });
  assert.ok((await untilAccepted()) < 5);
});

for (const seconds of [9, 35]) {
  test(`in a browser, a dial of ${seconds} s gets through a drain every second`, async (t) => {
    const { agent, time, isAccepted } = await inBrowser(t, () => seconds);
    for (let drains = 0; drains < 120 && !isAccepted(); drains++) {
      void agent.catchUp({ timeout: 1 });
      await time.pass(1);
    }
    assert.ok(isAccepted());
  });
}

test("the status has React Native's reason for a failure, but no text from a server", async (t) => {
  new Time(t);
  for (const code of [1006, 4999]) {
    const { agent } = await dialling(t, (socket) => {
      socket.emit("error");
      socket.emit("close", { code, reason: "403 Forbidden" });
    });
    await settle();
    assert.match(agent.status.problem ?? "", code === 1006 ? /403 Forbidden/ : /the connection failed/);
  }
});

for (const status of ["400", "500"]) {
  test(`only a refused key shows as such, and only until the next session (${status})`, async (t) => {
    new Time(t);
    const refusal = framed({ isCommand: true, body: command("ERROR", latin1(`\x03${status}`)) });
    const { agent, platform } = await dialling(t, (socket) =>
      socket.emit("message", { data: concat([OPENING_ANSWER, refusal]).buffer }),
    );
    await settle();
    assert.deepEqual([agent.status.state, agent.status.keyRefused], ["paused", status === "400"]);
    const station = new ScriptedPlatform();
    platform.openSocket = () => station.openSocket();
    agent.networkChanged();
    await settle();
    await station.socket.welcome();
    assert.deepEqual([agent.status.state, agent.status.keyRefused], ["open", false]);
  });
}

for (const isAnswered of [false, true]) {
  test(
    isAnswered ? "a dial that was answered never leaves its key to another" : "offline dials share one opening",
    async (t) => {
      const time = new Time(t);
      const multiply = t.mock.fn((secret: Uint8Array, point: Uint8Array) => sodium.crypto_scalarmult(secret, point));
      let dials = 0;
      const fail = (socket: ManualSocket) => {
        dials++;
        if (isAnswered) socket.emit("open");
        socket.emit("close", { code: 1006 });
      };
      const { agent, platform } = await dialling(t, fail, { crypto: { crypto_scalarmult: multiply } });
      multiply.mock.resetCalls();
      await time.pass(60, () => dials === 4);
      assert.deepEqual([dials, multiply.mock.callCount()], [4, isAnswered ? 6 : 0]);
      const station = new ScriptedPlatform();
      platform.openSocket = () => station.openSocket();
      await time.pass(60, () => station.sockets.length > 0);
      await station.socket.welcome();
      assert.equal(agent.status.state, "open");
    },
  );
}

test("with the application's timers, a drain redials and ends while the platform's stand still", async (t) => {
  const time = new Time(t);
  const timers = { setTimeout, clearTimeout };
  Object.assign(globalThis, { setTimeout: (action: () => void, delay = 0) => delay || setImmediate(action) });
  let dials = 0;
  const fail = (socket: ManualSocket) => ++dials < 3 && socket.emit("close", { code: 1006 });
  const { agent } = await dialling(t, fail, { timers, suspended: true });
  const end = agent.drain({ timeout: 2 })[Symbol.asyncIterator]().next();
  assert.equal(await time.pass(10, () => agent.status.state === "off"), 2);
  assert.deepEqual([(await end).done, dials], [true, 3]);
});

test("libsodium does the cryptography if it is given", async (t) => {
  const given = {
    crypto_scalarmult: t.mock.fn(sodium.crypto_scalarmult),
    crypto_secretbox_easy: t.mock.fn(sodium.crypto_secretbox_easy),
    crypto_secretbox_open_easy: t.mock.fn(sodium.crypto_secretbox_open_easy),
  };
  const { agent, socket } = await attached(t, { crypto: given });
  await socket.say(mail("hello"));
  await agent.send("bob", ((await agent.receive()) as Message).text);
  assert.ok(
    socket.frames
      .flat()
      .map(String)
      .includes(String(latin1("hello"))),
  );
  for (const [name, { mock }] of Object.entries(given)) assert.ok(mock.callCount() >= 6, name);
});

test("a supplied service that does not work is refused with its name", async () => {
  const refuses = (options: object, message: RegExp) =>
    assert.rejects(openAgent(CREDENTIAL, new ScriptedPlatform(), options), message);
  await refuses({ crypto: globalThis.crypto }, /none of crypto_scalarmult/);
  await refuses({ crypto: { crypto_scalarmult: () => filled(32, 1) } }, /crypto_scalarmult cannot/);
  await refuses({ crypto: { crypto_secretbox_easy: async () => {} } }, /no bytes/);
  await refuses({ crypto: { crypto_secretbox_open_easy: () => filled(8, 1) } }, /open_easy cannot/);
  await refuses({ timers: { setTimeout } }, /clearTimeout/);
  await refuses({ randomBytes: async () => filled(4, 1) }, /synchronous/);
  const lenient = { ...PORTABLE, crypto_scalarmult: () => filled(32, 0) };
  assert.throws(() => sharedKey(filled(32, 0), filled(32, 1), lenient), /invalid public key/);
});

test("the application's random bytes replace the platform's", async (t) => {
  t.mock.getter(globalThis, "crypto", () => undefined);
  const randomBytes = (size: number) => filled(size, 2);
  assert.ok(CREDENTIAL.includes(generateKeys({ randomBytes }).publicKey));
  const { agent } = await dialling(t, () => {}, { randomBytes });
  assert.equal(agent.status.incarnation, "02020202");
});
