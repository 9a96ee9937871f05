/** The list of unsent messages, batches of events, and the status while a backlog arrives. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, type MessageKey, openAgent } from "../src/index.js";
import { OPTIONS } from "./client-station.js";
import { Origin, textOf } from "./client-tabs.js";
import { CREDENTIAL, ScriptedPlatform } from "./scripted.js";

const [RESET, REPLACED, NO_SESSION] = [13, 15, 17];
/** Unlike that of `OPTIONS`, this gives each incarnation another number. */
const randomBytes = (size: number) =>
  size === 4 ? crypto.getRandomValues(new Uint8Array(4)) : (OPTIONS.randomBytes?.(size) as Uint8Array);
const listOf = async (client: Client) => (await client.unsent()).map(({ state, text }) => `${state} ${text}`);

test("every tab and the next run list pending and failed messages, until they are dismissed", async (t) => {
  const origin = new Origin(t);
  origin.station.isSilent = true;
  const [first, second, third] = await origin.three();
  const changed = t.mock.fn();
  third.onUnsent(changed);
  const { key } = await second.send("bob", "refuse 雪", { headers: { room: "a" } });
  await Promise.all([second.publish("news", "kept"), second.send("bob", "brief", { ttl: 1 }), second.subscribe("a")]);
  await origin.pass(2);
  assert.deepEqual(await listOf(third), ["pending refuse 雪", "pending kept", "expired brief"]);
  const [mail, news] = await third.unsent();
  assert.deepEqual(
    [mail?.key, mail?.to, mail?.headers, news?.to, news?.topic],
    [key, "bob", { room: "a" }, null, "news"],
  );
  assert.ok(changed.mock.callCount() > 0);
  assert.equal(await third.dismiss(key as MessageKey), false);

  for (const tab of [first, second, third]) tab.become("frozen");
  assert.deepEqual(await listOf(origin.open()), ["pending refuse 雪", "pending kept", "expired brief"]);
});

test("a refused message keeps its body, and a stored one is deleted once every station has it", async (t) => {
  const origin = new Origin(t);
  const [first, second] = await origin.three();
  const receipts = await second.sendMany("bob", ["refuse this", "late", "lost", "private"]);
  await second.flush();
  assert.deepEqual(await listOf(second), ["refused refuse this"]);
  origin.station.refuseLate(receipts[1]?.key ?? null);
  await origin.pass(1);
  origin.station.absent.push(3);
  origin.station.say([NO_SESSION]);
  await origin.pass(1);
  origin.station.safe = 4;
  await origin.pass(300);
  assert.doesNotMatch(origin.content, /private/);

  await first.close();
  assert.deepEqual(await listOf(second), ["refused refuse this", "refused late", "lost lost"]);
  assert.equal(await second.dismiss(receipts[0]?.key as MessageKey), true);
  assert.deepEqual(await listOf(second), ["refused late", "lost lost"]);
  assert.doesNotMatch(origin.content, /refuse this/);
});

test("a request is listed until the handlers have saved its recipient's reply", async (t) => {
  const origin = new Origin(t);
  const [first, second] = await origin.three();
  const { key } = await second.send("bob", "question", { expectsReply: true });
  origin.station.safe = 1;
  origin.station.reply("eve", key, "forged");
  const stop = first.onEvent(() => {});
  await origin.pass(300);
  stop();
  origin.station.reply("bob", key, "answer");
  await origin.pass(1);
  assert.deepEqual(await listOf(second), ["stored question"]);
  first.onBatch(() => {});
  await origin.pass(1);
  assert.deepEqual(await listOf(second), []);
  assert.doesNotMatch(origin.content, /question/);
});

test("the list follows a new incarnation, and includes what an agent has queued without it", async (t) => {
  const origin = new Origin(t);
  const agent = await openAgent(CREDENTIAL, new ScriptedPlatform(origin.former), { suspended: true });
  await agent.send("bob", "earlier").then(() => agent.close());
  origin.station.isSilent = true;
  const client = origin.open({ adopt: { host: "ada", credential: CREDENTIAL }, randomBytes });
  assert.deepEqual(await listOf(client), ["pending earlier"]);

  origin.station.isSilent = false;
  client.networkChanged();
  await client.flush();
  origin.station.isSilent = true;
  await client.send("bob", "on its way");
  origin.station.say([RESET, origin.station.sessions + 1, 0]);
  await origin.pass();
  await client.send("bob", "waiting", { expectsReply: true });
  assert.deepEqual(await listOf(client), ["unknown on its way", "pending waiting"]);
});

test("messages that a replaced host cannot send are listed, and cannot be dismissed", async (t) => {
  const origin = new Origin(t);
  const [, tab] = await origin.three();
  origin.station.isSilent = true;
  const { key } = await tab.send("bob", "x");
  origin.station.say([REPLACED, 0]);
  await origin.pass();
  assert.deepEqual([await listOf(tab), await tab.dismiss(key as MessageKey)], [["unknown x"], false]);
});

test("failed messages that nobody dismisses take a limited amount of storage", async (t) => {
  const origin = new Origin(t);
  const client = origin.open({ settings: { outboxBytes: 100_000 } });
  for (let n = 0; n < 20; n++) {
    await client.sendMany("bob", Array(20).fill(`refuse ${n} ${"x".repeat(2000)}`));
    await client.flush();
  }
  assert.ok(origin.content.length < 450_000);
  assert.match((await listOf(client)).pop() ?? "", /^refused refuse 19/);
});

test("a send whose rejection a frozen tab has missed does not follow that tab's later send", async (t) => {
  const origin = new Origin(t);
  origin.station.isSilent = true;
  const [first, tab] = await origin.three({ settings: { outboxEntries: 3 } });
  await first.sendMany("bob", ["a", "b"]);
  const earlier = assert.rejects(tab.sendMany("bob", ["c", "d"]), { code: "outbox-full" });
  const later = tab.send("bob", "e");
  tab.become("frozen");
  await origin.pass();
  origin.station.isSilent = false;
  first.networkChanged();
  await first.flush();
  tab.become("visible");
  await Promise.all([earlier, later, tab.flush()]);
  assert.deepEqual(origin.station.received, ["a", "b", "e"]);
});

test("a batch shares one acknowledgement, comes again whole, and is observed once", async (t) => {
  t.mock.method(console, "error", () => {});
  const origin = new Origin(t);
  const [first, second] = await origin.three();
  const [batches, observed]: [string[], string[]] = [[], []];
  second.observe((event) => observed.push(textOf(event)));
  origin.station.mail(..."abcdefghijklmnopqrst");
  await origin.pass(1);
  const { commits } = origin.store;
  first.onBatch((events) => batches.push(events.map(textOf).join("")) === 1 && assert.fail("disk full"));
  await origin.pass(0.4);
  assert.deepEqual([origin.station.acknowledged, observed], [0, []]);
  await origin.pass(2);
  assert.deepEqual([batches, origin.station.acknowledged], [Array(2).fill("abcdefghijklmnopqrst"), 20]);
  assert.ok(origin.store.commits - commits <= 3);

  first.onBatch(() => {
    origin.store.gate = t.mock.fn(
      async () => {},
      () => Promise.reject(new Error("disk full")),
      { times: 1 },
    );
    if (batches.length > 3) origin.store.gate = async () => {};
  });
  origin.station.mail(..."uvw");
  await origin.pass(5);
  assert.deepEqual([observed.join(""), origin.station.acknowledged], ["abcdefghijklmnopqrstuvw", 23]);
});

test("beside a handler of single events, each event has its own acknowledgement", async (t) => {
  const origin = new Origin(t);
  const [first] = await origin.three();
  origin.station.mail(..."abc");
  await origin.pass(1);
  const sizes: number[] = [];
  first.onBatch((events) => sizes.push(events.length));
  first.onEvent(() => {});
  await origin.pass(1);
  assert.deepEqual(sizes, [1, 1, 1]);
});

test("every tab is catching up from a connection until the backlog is saved, and not for later events", async (t) => {
  const origin = new Origin(t);
  origin.station.mail("one", "two");
  const [first, second] = await origin.three();
  const seen: string[] = [];
  await origin.pass(5);
  assert.deepEqual([second.status.state, second.status.catchingUp], ["open", true]);
  first.onEvent((event) => seen.push(`${textOf(event)} ${first.status.catchingUp}`));
  await origin.pass(1);
  assert.equal(second.status.catchingUp, false);
  origin.station.mail("three");
  await origin.pass(1);
  assert.deepEqual(seen, ["one true", "two true", "three false"]);
  first.networkChanged();
  await origin.pass(1);
  assert.deepEqual([second.status.state, second.status.catchingUp], ["open", false]);
});

test("a new incarnation keeps a stored request in the list, and lists a renumbered one once", async (t) => {
  const origin = new Origin(t);
  const client = origin.open({ randomBytes });
  client.onEvent(() => {});
  await client.send("bob", "same", { expectsReply: true }).then(() => client.flush());
  origin.station.isSilent = true;
  client.networkChanged();
  await client.send("bob", "same", { expectsReply: true });
  await origin.pass();
  origin.station.resetsNext = true;
  origin.station.isSilent = false;
  client.networkChanged();
  await client.flush();
  assert.deepEqual(await listOf(client), ["unknown same", "stored same"]);
  origin.station.reply("bob", (await client.unsent())[1]?.key ?? null, "answer");
  await origin.pass(1);
  assert.deepEqual(await listOf(client), ["unknown same"]);
});

test("a failure and a request stay in the list, however many later failures are dismissed", async (t) => {
  const origin = new Origin(t);
  const client = origin.open();
  await Promise.all([client.send("bob", "refuse first"), client.send("bob", "asked", { expectsReply: true })]);
  for (let round = 0; round < 2; round++) {
    const receipts = await client.sendMany("bob", Array(510).fill("refuse"));
    await client.flush();
    await Promise.all(receipts.map(({ key }) => client.dismiss(key as MessageKey)));
  }
  assert.deepEqual(await listOf(client), ["refused refuse first", "unknown asked"]);
});
