/** The work that the agent does on the JavaScript thread. It needs no Node, so it also runs in Hermes. */

import { openAgent, type Primitives } from "../src/index.js";
import { decodeText, encodeText } from "../src/wire/bytes.js";
import { CurveClient, cipher } from "../src/wire/curve.js";
import { primitivesOf } from "../src/wire/primitives.js";
import { filled, HOST_KEYS, STATION_KEYS } from "../test/recording.js";
import { CREDENTIAL, OPENING_ANSWER, ScriptedPlatform, settle } from "../test/scripted.js";

const ROUNDS = 5;
const ROUND_MS = 100;
const KEYS = 10_000;

/** Return the milliseconds of one call in the median round. */
async function time(work: () => unknown): Promise<number> {
  const rounds: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    const start = performance.now();
    let calls = 0;
    for (; performance.now() - start < ROUND_MS; calls++) {
      const result = work();
      if (result instanceof Promise) await result;
    }
    rounds.push((performance.now() - start) / calls);
  }
  return rounds.sort((a, b) => a - b)[ROUNDS >> 1] as number;
}

export async function measure(crypto?: Primitives): Promise<Record<string, number>> {
  const primitives = primitivesOf(crypto);
  const box = cipher(filled(32, 1), "CurveZMQMESSAGEC", filled(8, 1), primitives);
  const text = '{"name":"Zoë","place":"雪山","count":123456789}'.repeat(2000);
  const bytes = encodeText(text);
  const results: Record<string, number> = {};
  const cases = {
    "A handshake": () =>
      new CurveClient(HOST_KEYS, STATION_KEYS.publicKey, (size) => filled(size, 3), primitives).feed(
        OPENING_ANSWER,
        () => {},
      ),
    "Encrypt 100 B": () => box.encrypt(bytes.subarray(0, 100)),
    "Encrypt 100 kB": () => box.encrypt(bytes),
    "Encode 100 kB of JSON": () => encodeText(text),
    "Decode 100 kB of JSON": () => decodeText(bytes),
  };
  for (const [name, work] of Object.entries(cases)) results[name] = await time(work);
  return { ...results, ...(await measureKeys(crypto)) };
}

/** The store is in memory, so these leave out the disk. */
async function measureKeys(crypto?: Primitives): Promise<Record<string, number>> {
  const platform = new ScriptedPlatform();
  const timers = { setTimeout() {}, clearTimeout() {} }; // the scripted station answers no pings
  const open = () =>
    openAgent(CREDENTIAL, platform, { crypto, timers, suspended: true, settings: { outboxEntries: 1e6 } });
  const reopen = () => open().then((agent) => agent.close());
  let sent = 0;
  const newKey = () => ({ idempotencyKey: `${++sent}`.padStart(36, "0") });
  const empty = await time(reopen);

  const first = await open();
  first.resume();
  while (!platform.socket?.frames.length) await settle();
  await platform.socket.welcome();
  platform.socket.send = () => {};
  await Promise.all(Array.from({ length: KEYS }, () => first.send("bob", "x", newKey())));
  await platform.socket.say([10, first.status.epoch, KEYS, 1, KEYS]);
  await first.flush();
  await first.close();
  const full = await time(reopen);

  const agent = await open();
  const plain = await time(() => agent.send("bob", "x"));
  const keyed = await time(() => agent.send("bob", "x", newKey()));
  await agent.close();
  return {
    "Open and close a state": empty,
    "The same with 10,000 idempotency keys": full,
    "Queue a message in that state": plain,
    "The same with a key": keyed,
  };
}
