/** Calls and sign-outs that meet a second fault, or a tab that has missed something. */

import assert from "node:assert/strict";
import { test } from "node:test";
import type { EnrolRequest } from "../src/index.js";
import { OPTIONS } from "./client-station.js";
import { Origin, textOf } from "./client-tabs.js";

const sleep = (seconds: number) => new Promise((resolve) => setTimeout(resolve, 1000 * seconds));
const fail = () => Promise.reject(new Error("disk full"));

test("a sign-out ends the clients that have not heard from an owner yet", async (t) => {
  const origin = new Origin(t);
  const [first] = await origin.three();
  const [unused, frozen] = [origin.open(), origin.open()];
  frozen.onStatus(() => {});
  frozen.become("frozen");
  await origin.pass(1);
  await first.signOut({ erase: false });
  frozen.become("visible");
  for (const tab of [frozen, unused]) await assert.rejects(tab.send("bob", "x"), { code: "signed-out" });
  const earlier = Date.now() - 60_000;
  Date.now = () => earlier; // a clock that is set back does not prevent a sign-in
  assert.equal(await origin.open().flush(), true);
});

test("a tab that has slept through a sign-out observes nothing of the next sign-in", async (t) => {
  const origin = new Origin(t);
  const [first, frozen] = await origin.three();
  const observed: string[] = [];
  frozen.observe((event) => observed.push(textOf(event)));
  frozen.become("frozen");
  await first.signOut();
  await origin.pass(1);
  origin.open().onEvent(() => frozen.become("visible"));
  origin.station.mail("private");
  await origin.pass(1);
  assert.deepEqual([frozen.status.state, observed], ["signed-out", []]);
});

test("a second message with the same key is observed, also if it comes as a redelivery", async (t) => {
  t.mock.method(console, "error", () => {});
  const origin = new Origin(t);
  const [first, second] = await origin.three();
  const [saved, observed]: [string[], string[]] = [[], []];
  second.observe((event) => observed.push(textOf(event)));
  first.onEvent((event) => (textOf(event) === "twin" && !event.redelivered ? fail() : saved.push(textOf(event))));
  origin.station.mail("first");
  origin.station.twin("twin");
  await origin.pass(5);
  assert.deepEqual({ saved, observed }, { saved: ["first", "twin"], observed: ["first", "twin"] });
});

test("a send from before a sign-out does not reach the next sign-in through an owner that cannot read", async (t) => {
  const origin = new Origin(t);
  const [first, frozen] = await origin.three();
  const sent = assert.rejects(frozen.send("bob", "once"), { code: "signed-out" });
  frozen.become("frozen");
  await origin.pass();
  await first.signOut();
  await origin.pass(1);
  assert.deepEqual(origin.station.received.splice(0), ["once"]);
  const earlier = origin.open();
  await earlier.flush().then(() => earlier.close());
  t.mock.method(origin.store, "load", fail, { times: 1 });
  origin.open().onStatus(() => {});
  await origin.pass();
  frozen.become("visible");
  await Promise.all([sent, origin.pass(2)]);
  assert.deepEqual(origin.station.received, []);
});

test("a send that close has rejected is withdrawn from the owner", async (t) => {
  const origin = new Origin(t);
  const [, tab] = await origin.three({ enrol: (asked: EnrolRequest) => sleep(10).then(() => OPTIONS.enrol(asked)) });
  await Promise.all([assert.rejects(tab.send("bob", "x"), { code: "closed" }), tab.close(), origin.pass(12)]);
  assert.deepEqual([origin.station.isAttached, origin.station.received], [true, []]);
});

test("a send that may be queued rejects with state-write, whatever fails afterwards", async (t) => {
  const origin = new Origin(t);
  const [, tab] = await origin.three();
  const load = t.mock.method(origin.store, "load", fail);
  origin.committed = () => assert.fail("the connection is lost");
  await assert.rejects(tab.send("bob", "queued"), { code: "state-write" });
  await assert.rejects(tab.send("bob", "not queued"), { code: "platform" });
  load.mock.restore();
  origin.committed = () => {};
  await tab.flush();
  assert.deepEqual(origin.station.received, ["queued"]);
});

test("sends keep their order when a frozen tab has missed the rejection of the first", async (t) => {
  const origin = new Origin(t);
  const [, tab] = await origin.three();
  t.mock.method(origin.store, "commit", () => sleep(1).then(fail), { times: 2 });
  const first = tab.send("bob", "first");
  await origin.pass(1.5);
  const second = tab.send("bob", "second");
  tab.become("frozen");
  await origin.pass(5);
  tab.become("visible");
  await Promise.all([first, second, tab.flush()]);
  assert.deepEqual(origin.station.received, ["first", "second"]);
});

test("a repeated sign-out resolves only when the keystore has deleted the key", async (t) => {
  const origin = new Origin(t);
  const keys: string[] = [];
  origin.keystore = { get: async () => keys[0] ?? null, set: async (key) => void keys.push(key), delete: fail };
  const client = origin.open();
  await client.flush();
  for (let times = 0; times < 2; times++) await assert.rejects(client.signOut(), /disk full/);
  origin.keystore.delete = async () => void keys.pop();
  await client.signOut();
  assert.deepEqual([keys, client.status.state], [[], "signed-out"]);
});
