/** The client at moments that a real browser does not let a test choose. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { SavedView } from "../src/client/saved-view.js";
import { CALL_KEYS_MAX } from "../src/core/outcomes.js";
import { AgentEnded, type ClientEvent, type EnrolRequest, type MessageKey, openAgent } from "../src/index.js";
import { encodeText } from "../src/wire/bytes.js";
import { OPTIONS } from "./client-station.js";
import { Origin, textOf } from "./client-tabs.js";
import { CREDENTIAL, type MemoryStore, ScriptedPlatform } from "./scripted.js";

const REPLACED = 15;
const sleep = (seconds: number) => new Promise((resolve) => setTimeout(resolve, 1000 * seconds));
const contentOf = (store: MemoryStore) => Buffer.concat([...store.records.values()]).toString();
const fail = () => Promise.reject(new Error("disk full"));

test("events wait for a handler, and go to the tab that has one", async (t) => {
  const origin = new Origin(t);
  const [first, , third] = await origin.three();
  const [observed, saved]: [string[], ClientEvent[]] = [[], []];
  first.observe((event) => observed.push(textOf(event)));
  first.onEvent(() => assert.fail("it was removed"))();
  origin.station.mail("one");
  const synced = first.sync({ timeout: 1 });
  await origin.pass(2);
  assert.deepEqual([await synced, observed, origin.station.acknowledged, third.status.saving], [false, [], 0, false]);
  const remove = third.onEvent((event) => saved.push(structuredClone(event)));
  await origin.pass(2);
  remove();
  origin.station.mail("two");
  await origin.pass(2);
  assert.deepEqual([saved.map(textOf), observed, origin.station.acknowledged], [["one"], ["one"], 1]);
  first.onEvent((event) => saved.push(event));
  await origin.pass(2);
  assert.deepEqual([saved.map(textOf), origin.station.acknowledged], [["one", "two"], 2]);
});

test("an event comes again until every handler has saved it, and holds back the next", async (t) => {
  const logged = t.mock.method(console, "error", () => {});
  const origin = new Origin(t);
  const [first, second] = await origin.three();
  const seen: unknown[] = [];
  first.onEvent((event) => sleep(0.1).then(() => seen.push([textOf(event), event.redelivered])));
  first.onEvent(() => seen.length < 2 && fail());
  origin.station.mail("one", "two");
  await origin.pass(1.5);
  assert.deepEqual(
    [origin.station.acknowledged, second.status.problemCode, logged.mock.callCount()],
    [0, "handler", 2],
  );
  await origin.pass(3);
  assert.deepEqual(seen.flat(), ["one", false, "one", true, "one", true, "two", false]);
  assert.deepEqual([origin.station.acknowledged, second.status.problem], [2, null]);
});

test("a tab that takes over waits for the running handler, which can still reply", async (t) => {
  const origin = new Origin(t);
  const [first, second] = await origin.three();
  const remove = first.onEvent((event) => sleep(20).then(() => first.send("bob", `first: ${textOf(event)}`)));
  second.onEvent((event) => second.send("bob", `second: ${textOf(event)}`));
  origin.station.mail("question", "answer");
  await origin.pass();
  remove();
  await origin.pass(21);
  assert.deepEqual(origin.station.received, ["first: question", "second: answer"]);
});

for (const fault of ["the owner is frozen", "a sender is frozen", "a write fails", "a durable write reports failure"]) {
  test(`whenever ${fault}, each send and each event takes effect once, in order`, async (t) => {
    const origin = new Origin(t);
    const tabs = await origin.three();
    const [saved, mailed]: [Set<string>, string[]] = [new Set(), []];
    for (const tab of tabs) {
      let isBusy = false;
      tab.onEvent(async (event) => {
        saved.add(isBusy ? "two handlers overlap" : textOf(event));
        isBusy = true;
        await tab.send("bob", `re ${textOf(event)}`, { idempotencyKey: textOf(event) });
        isBusy = false;
      });
    }
    const failOnce = () => {
      origin.store.gate = origin.committed = async () => {};
      throw new Error("disk full");
    };
    for (let turns = 0; turns < 7; turns++) {
      const texts = [`${turns}a`, `${turns}b`];
      mailed.push(...texts);
      origin.station.mail(...texts);
      const sent = tabs.flatMap((tab, at) => texts.map((text) => tab.send("bob", `t${at} ${text}`)));
      for (let turn = 0; turn < turns; turn++) await new Promise(setImmediate);
      if (fault === "a write fails") origin.store.gate = failOnce;
      else if (fault.endsWith("failure")) origin.committed = failOnce;
      else tabs.find((tab) => tab.status.owner === fault.includes("owner"))?.become("frozen");
      await origin.pass(1);
      for (const tab of tabs) tab.become("hidden");
      await origin.pass(31);
      assert.ok((await Promise.all(sent)).every(({ repeated }) => !repeated));
    }
    assert.deepEqual([...saved], mailed);
    for (const prefix of ["t0 ", "t1 ", "t2 ", "re "]) {
      const received = origin.station.received.filter((text) => text.startsWith(prefix));
      assert.deepEqual(
        received,
        mailed.map((text) => prefix + text),
      );
    }
  });
}

test("a view of the saved events shares its reads, catches up after a freeze, and is empty after a sign-out", async (t) => {
  const origin = new Origin(t);
  const [first, tab] = await origin.three();
  let saved = "";
  first.onEvent((event) => (saved += textOf(event)));
  const load = t.mock.fn(async () => (await Promise.all([saved, sleep(1)]))[0]);
  const view = new SavedView(tab, load);
  view.subscribe(() => {});
  origin.station.mail(..."abcd");
  await origin.pass(3);
  assert.deepEqual([view.current(), load.mock.callCount()], ["abcd", 2]);
  tab.become("frozen");
  origin.station.mail("e");
  await origin.pass(2);
  tab.become("visible");
  await origin.pass(2);
  assert.equal(view.current(), "abcde");
  await tab.signOut();
  assert.equal(view.current(), undefined);
});

test("after a failed write, the new agent waits for the handler that is still running", async (t) => {
  const origin = new Origin(t);
  const client = origin.open();
  const saved: unknown[] = [];
  client.onEvent(async (event, { signal }) => {
    if (textOf(event) === "one" && !event.redelivered) await sleep(10);
    saved.push(textOf(event), signal.aborted);
  });
  origin.station.mail("one", "two");
  await origin.pass(1);
  origin.committed = t.mock.fn(
    () => {},
    () => assert.fail("disk full"),
    { times: 1 },
  );
  await client.send("bob", "x");
  await origin.pass(10);
  assert.deepEqual(saved, ["one", true, "one", false, "two", false]);
});

test("while the disk is full a send is rejected, and afterwards the same client works", async (t) => {
  const origin = new Origin(t);
  const [, tab] = await origin.three();
  origin.store.gate = fail;
  await assert.rejects(tab.send("bob", "rejected"), { code: "state-write", message: /\(disk full\)$/ });
  await origin.pass(5);
  assert.deepEqual([tab.status.state, tab.status.problemCode], ["failed", "state-write"]);
  origin.store.gate = async () => {};
  await origin.pass(30);
  assert.equal(tab.status.state, "open");
  await tab.send("bob", "kept");
  assert.deepEqual([await tab.flush(), origin.station.received], [true, ["kept"]]);
});

test("forwarded sends evict none of the application's keys, and keep their arguments and errors", async (t) => {
  const origin = new Origin(t);
  const [first, tab] = await origin.three({ settings: { idempotencyKeys: 1 } });
  await first.send("bob", "mine", { idempotencyKey: "k" });
  const body = encodeText("abc");
  const sent = origin.open().sendMany("bob", [body.subarray(1), "d"], { headers: new Proxy({ a: "b" }, {}) });
  body.fill(0);
  await sent.then(() => tab.flush());
  assert.equal((await tab.send("bob", "again", { idempotencyKey: "k" })).repeated, true);
  assert.deepEqual(origin.station.received, ["mine", "bc", "d"]);
  await assert.rejects(tab.send("", "x"), { name: "RoamcastError", code: "bad-addressee" });
  await assert.rejects(tab.send("bob", "x", { ttl: -1 }), RangeError);
  for (const wrong of [7, () => {}, new Map(), {}]) await assert.rejects(tab.send("bob", wrong as never), TypeError);
});

test("a send is not repeated if it was live, or if its key may be forgotten", async (t) => {
  const origin = new Origin(t);
  const [first, tab] = await origin.three();
  const live = tab.send("bob", "live", { deadline: 60 });
  tab.become("frozen");
  await origin.pass();
  tab.become("hidden");
  assert.equal((await live).state, "unknown");
  const sent = tab.send("bob", "once");
  tab.become("frozen");
  await origin.pass();
  assert.deepEqual(origin.store.records.get("client-sends"), encodeText("1"));
  origin.store.records.set("client-sends", encodeText(String(1 + CALL_KEYS_MAX)));
  await first.close();
  tab.become("hidden");
  assert.deepEqual([(await sent).state, origin.station.received], ["unknown", ["once"]]);
});

test("receipts and waits outlast their owner, and a visible tab takes over a link that is down", async (t) => {
  const origin = new Origin(t);
  origin.station.isSilent = true;
  const [first, second, third] = await origin.three();
  const receipt = await second.send("bob", "x");
  const states: string[] = [];
  third.watchReceipt(receipt.key as MessageKey, ({ state }) => states.push(state));
  const waits = Promise.all([first.settled(receipt.key as MessageKey), first.flush(), second.sync()]);
  await origin.pass();
  third.become("frozen");
  origin.station.isSilent = false;
  second.become("visible");
  await origin.pass(1);
  const { status } = second;
  second.become("hidden");
  third.become("visible");
  await origin.pass(5);
  const [settled, ...others] = await waits;
  assert.deepEqual(
    [receipt.state, settled.state, others, states],
    ["pending", "stored", [true, true], ["pending", "stored"]],
  );
  assert.ok(status.owner && second.status === status);
});

test("after another device has replaced this one, rejoin continues the delivery", async (t) => {
  const origin = new Origin(t);
  const [first, tab] = await origin.three();
  const saved: string[] = [];
  first.onEvent((event) => saved.push(textOf(event)));
  origin.station.say([REPLACED, 0]);
  await assert.rejects(tab.send("bob", "x"), (error) => error instanceof AgentEnded && error.reason === "replaced");
  assert.equal(tab.status.problemCode, "replaced");
  await tab.rejoin();
  await origin.pass();
  assert.deepEqual(saved, ["state-lost"]);
});

test("enrolment is repeated with the same device, by one tab at a time, until it succeeds", async (t) => {
  const origin = new Origin(t);
  const requests: EnrolRequest[] = [];
  const answers = [new Promise<never>(() => {}), "<html>", { ok: false, status: 403, text: async () => "who?" }];
  const enrol = async (request: EnrolRequest) => answers[requests.push(request) - 1] ?? OPTIONS.enrol(request);
  const [first, tab] = await origin.three({ enrol });
  assert.deepEqual([tab.status.state, requests.length], ["enrolling", 1]);
  assert.match(contentOf(origin.store), /secretKey/);
  await origin.pass(30);
  assert.match(String(tab.status.problem), /did not answer/);
  await assert.rejects(tab.send("bob", "x"), { code: "enrolment", message: /403: who\?/ });
  await first.close();
  await origin.pass();
  assert.deepEqual(
    [tab.status.state, requests.length, new Set(requests.map(({ device }) => device)).size],
    ["open", 4, 1],
  );
});

for (const erase of [true, false]) {
  test(`signing out ${erase ? "with" : "without"} erasure ends all tabs, even a frozen one and a stuck handler`, async (t) => {
    const origin = new Origin(t);
    const enrol = t.mock.fn(OPTIONS.enrol);
    const [first, second, frozen] = await origin.three({ enrol });
    let isAborted = () => false;
    first.onEvent((_, { signal }) => new Promise(() => (isAborted = () => signal.aborted)));
    origin.station.mail("one");
    origin.station.isSilent = true;
    await second.send("bob", "unsent");
    frozen.become("frozen");
    const late = assert.rejects(frozen.send("bob", "late"), { code: "signed-out" });
    await Promise.all([second.signOut({ erase, discard: erase }), first.signOut({ erase }), origin.pass(5)]);
    frozen.become("visible");
    await late;
    await assert.rejects(origin.open({ enrol }, true).sync(), { code: "signed-out" });
    assert.ok(isAborted() && [first, second, frozen].every(({ status }) => status.state === "signed-out"));
    assert.deepEqual([/unsent|secretKey/.test(contentOf(origin.store)), enrol.mock.callCount()], [!erase, 1]);
    await (erase ? second.signOut() : assert.rejects(second.signOut(), { code: "signed-out" }));
    origin.station.isSilent = false;
    await origin.open({ enrol }).flush();
    assert.deepEqual([origin.station.received, enrol.mock.callCount()], erase ? [[], 2] : [["unsent"], 1]);
  });
}

test("a sign-out sends the outbox, and completes whenever its owner is frozen", async (t) => {
  const origin = new Origin(t);
  for (let turns = 0; turns < 8; turns++) {
    const [first, second] = await origin.three();
    const calls = Promise.all([second.send("bob", "bye"), second.signOut()]);
    for (let turn = 0; turn < turns; turn++) await new Promise(setImmediate);
    first.become("frozen");
    await Promise.all([calls, origin.pass(3)]);
    assert.deepEqual([origin.station.received.splice(0), [...origin.store.records.keys()]], [["bye"], ["client"]]);
  }
});

test("a sign-out that cannot erase rejects, and one of a damaged state succeeds without enrolling", async (t) => {
  const origin = new Origin(t);
  const client = origin.open();
  await client.send("bob", "x").then(() => client.flush());
  origin.store.gate = fail;
  await assert.rejects(client.signOut(), /disk full/);
  origin.store.gate = async () => {};
  await client.close();
  await assert.rejects(client.signOut(), { code: "closed" });
  origin.store.records.set("client", Uint8Array.of(0));
  const enrol = t.mock.fn(OPTIONS.enrol);
  for (let times = 0; times < 2; times++) await origin.open({ enrol }).signOut();
  assert.deepEqual([[...origin.store.records.keys()], enrol.mock.callCount()], [["client"], 0]);
});

for (const writes of [1, 2, 3, 4]) {
  test(`an adoption that is cut short after ${writes} writes leaves one usable state`, async (t) => {
    const origin = new Origin(t);
    const open = () => openAgent(CREDENTIAL, new ScriptedPlatform(origin.former), { suspended: true });
    const agent = await open();
    const { key } = await agent.send("bob", "unsent", { idempotencyKey: "k" });
    await agent.close();
    const options = { adopt: { host: "ada", credential: CREDENTIAL }, enrol: fail };
    let left = writes;
    origin.store.gate = origin.former.gate = async () => (left-- > 0 ? undefined : fail());
    const interrupted = origin.open(options);
    await assert.rejects(interrupted.receipts(), /disk full/);
    await interrupted.close();
    left = Number.POSITIVE_INFINITY;
    if (writes > 1) await assert.rejects(open(), /adopted/);
    const client = origin.open(options);
    assert.deepEqual((await client.send("bob", "again", { idempotencyKey: "k" })).key, key);
    assert.doesNotMatch(contentOf(origin.former), /unsent/);
    await client.signOut();
    assert.deepEqual(origin.station.received, ["unsent"]);
    await assert.rejects(origin.open(options).flush(), { code: "enrolment" }); // the erased host does not come back
  });
}
