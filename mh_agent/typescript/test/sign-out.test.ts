/** Sign-outs that are interrupted at any moment, of a client and of `Auth`. */

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { AuthOptions, Client, EnrolRequest, MessageKey } from "../src/index.js";
import { OPTIONS, Station } from "./client-station.js";
import { Origin } from "./client-tabs.js";

const ADA = { user: "ada", id: "login-1", token: "ada's token" };
const EVE = { user: "eve", id: "login-2", token: "eve's token" };
const TRACES = /private|secretKey|ada's token/;
const TEXTS = ["private 1", "private 2"];
const turns = async (count: number) => {
  for (let turn = 0; turn < count; turn++) await new Promise(setImmediate);
};

async function queueOnSilentLink(origin: Origin, client: Client): Promise<void> {
  await client.sync();
  origin.station.isSilent = true;
  await client.sendMany("bob", TEXTS);
  await origin.pass();
}

/** Return an application's options, which record what they are asked to do. */
function application(t: TestContext) {
  const log: string[] = [];
  const options = {
    enrol: t.mock.fn((request: EnrolRequest, _: typeof ADA) => OPTIONS.enrol(request)),
    erase: t.mock.fn(async ({ user }: typeof ADA) => void log.push(`erase ${user}`)),
    revoke: t.mock.fn(async (id: string): Promise<unknown> => void log.push(`revoke ${id}`)),
  } satisfies AuthOptions<typeof ADA>;
  return { log, options };
}

test("after an interrupted sign-out, the next client completes it, and leaves the outbox to `finishSignOut`", async (t) => {
  const origin = new Origin(t);
  const first = origin.open();
  await queueOnSilentLink(origin, first);
  origin.committed = t.mock.fn(
    () => {},
    () => first.become("frozen"),
    { times: 1 },
  );
  void first.signOut().catch(() => {});
  await origin.pass(2);
  origin.station.isSilent = false;
  const { sessions } = origin.station;

  await assert.rejects(origin.open({}, true).sync(), { code: "signed-out" });
  assert.equal(origin.station.sessions, sessions);
  const [isFinished] = await Promise.all([origin.open().finishSignOut(), origin.pass(1)]);
  assert.ok(isFinished);
  assert.doesNotMatch(origin.content, TRACES);
  first.become("visible");
  await origin.pass(10);
  assert.deepEqual([first.status.state, origin.station.received], ["signed-out", TEXTS]);
});

test("a sign-in after a sign-out keeps the host while its outbox is not empty", async (t) => {
  const origin = new Origin(t);
  const enrol = t.mock.fn(OPTIONS.enrol);
  const first = origin.open({ enrol });
  await queueOnSilentLink(origin, first);
  await Promise.all([first.signOut(), origin.pass(6)]);
  const finished = first.finishSignOut();
  origin.station.isSilent = false;
  const second = origin.open({ enrol });
  await Promise.all([second.flush(), origin.pass(1)]);
  await Promise.all([second.close(), origin.pass(1)]);
  assert.deepEqual([origin.station.received, enrol.mock.callCount(), await finished], [TEXTS, 1, false]);
});

test("a tab that was running continues a sign-out, and discards nothing however late it wakes", async (t) => {
  for (const delay of [1, 6]) {
    const origin = new Origin(t);
    const [first, second, third] = await origin.three();
    await second.sync({ timeout: 1 });
    origin.station.isSilent = true;
    await second.send("bob", "bye");
    for (const tab of [second, third]) tab.become("frozen");
    origin.committed = t.mock.fn(
      () => {},
      () => first.become("frozen"),
      { times: 1 },
    );
    void first.signOut().catch(() => {});
    await origin.pass(delay);
    origin.station.isSilent = false;
    third.become("visible");
    await origin.pass(1);
    assert.deepEqual([third.status.state, third.status.discarded], ["signed-out", 0]);
    assert.deepEqual([await third.finishSignOut(), origin.station.received], [true, ["bye"]]);
  }
});

test("a sign-out flushes, erases and then revokes, in all tabs, and only signIn signs in again", async (t) => {
  const origin = new Origin(t);
  const { log, options } = application(t);
  const [auth, other] = [origin.openAuth(options), origin.openAuth(options)];
  const states: string[] = [];
  other.onStatus(({ state }) => states.push(state));
  await origin.pass();
  const client = await auth.signIn(ADA);
  await origin.pass(1);
  assert.deepEqual([other.status.login, options.enrol.mock.calls[0]?.arguments[1]], [ADA, ADA]);

  const texts = Array.from({ length: 70 }, (_, n) => `private ${n}`);
  await client.sendMany("bob", texts);
  options.revoke.mock.mockImplementation(async () => log.push(`revoke after ${origin.station.received.length}`));
  const [result] = await Promise.all([auth.signOut(), origin.pass(60)]);
  assert.deepEqual(result, { discarded: 0, pending: 0 });
  assert.deepEqual([...new Set(log)], ["erase ada", "revoke after 70"]);
  assert.deepEqual(
    states.filter((state, at) => state !== states[at - 1]),
    ["signed-out", "signed-in", "signing-out", "signed-out"],
  );
  assert.equal((await origin.openAuth(options).load()).state, "signed-out");
  assert.doesNotMatch(origin.content, /private|secretKey|token|login-1/);
  assert.equal(options.enrol.mock.callCount(), 1);

  await other.signIn({ ...ADA, id: "login-3" }).then((next) => next.flush());
  assert.equal(options.enrol.mock.callCount(), 2);
});

for (const discard of [false, true]) {
  test(`wherever a sign-out with discard ${discard} is killed, the next start completes it`, async (t) => {
    for (let count = 2; count < 20; count++) {
      const origin = new Origin(t);
      const { log, options } = application(t);
      const auth = origin.openAuth(options);
      const client = await auth.signIn(ADA);
      client.onEvent(() => {});
      await queueOnSilentLink(origin, client);
      void auth.signOut({ discard, timeout: count % 2 ? 5 : 0 }).catch(() => {});
      await turns(count);
      auth.kill();
      await origin.pass(0.1);
      origin.station.isSilent = false;
      const { sessions } = origin.station;

      const next = origin.openAuth(options);
      const shown = t.mock.fn();
      next.onStatus(({ client }) => client && shown());
      await origin.pass(1);
      assert.deepEqual([next.status.state, shown.mock.callCount()], ["signed-out", 0], `after ${count} turns`);
      assert.deepEqual([...new Set(log)], ["erase ada", "revoke login-1"]);
      const expected = discard ? [sessions, []] : [sessions + 1, TEXTS];
      assert.deepEqual([origin.station.sessions, origin.station.received], expected);
      assert.doesNotMatch(origin.content, TRACES);
      next.kill();
    }
  });
}

test("a tab that opens during a sign-out neither disturbs the sending nor revokes early", async (t) => {
  const origin = new Origin(t);
  const { log, options } = application(t);
  const auth = origin.openAuth(options);
  const client = await auth.signIn(ADA);
  await client.sync();
  origin.station.isSilent = true;
  await client.send("bob", "bye");
  const signedOut = auth.signOut({ timeout: 60 });
  await origin.pass(1);
  const next = origin.openAuth(options);
  next.onStatus(() => {});
  await origin.pass(1);
  assert.deepEqual([next.status.state, log], ["signed-out", ["erase ada"]]);
  origin.station.isSilent = false;
  await origin.pass(30);
  await signedOut;
  assert.deepEqual([origin.station.received, next.status.outboxes, log.at(-1)], [["bye"], [], "revoke login-1"]);
});

test("a failed erasure holds up the next sign-in, and a failed revocation does not", async (t) => {
  const origin = new Origin(t);
  const { log, options } = application(t);
  const auth = origin.openAuth(options);
  await auth.signIn(ADA).then((client) => client.flush());
  options.erase.mock.mockImplementation(() => Promise.reject(new Error("blocked")));
  options.revoke.mock.mockImplementation(async () => ({ ok: false }));
  await assert.rejects(auth.signOut(), /blocked/);
  await assert.rejects(auth.signIn(EVE), /blocked/);
  assert.deepEqual(
    [auth.status.state, auth.status.problem, options.revoke.mock.callCount()],
    ["signing-out", "blocked", 0],
  );

  options.erase.mock.restore();
  await origin.pass(5);
  assert.deepEqual([auth.status.state, auth.status.problem], ["signed-out", null]);
  await auth.signIn(EVE);
  assert.ok(options.revoke.mock.callCount() > 0 && !TRACES.test(origin.content.replace(/secretKey/, "")));
  options.revoke.mock.restore();
  await origin.pass(60);
  assert.deepEqual([log, auth.status.login], [["erase ada", "revoke login-1"], EVE]);
});

test("a tab that has slept through a sign-out neither erases nor ends the next sign-in", async (t) => {
  const origin = new Origin(t);
  const { log, options } = application(t);
  const [auth, frozen] = [origin.openAuth(options), origin.openAuth(options)];
  await auth.signIn(ADA).then((client) => client.flush());
  await frozen.load();
  frozen.become("frozen");
  await auth.signOut();
  await origin.pass(1);
  const again = { ...ADA, id: "login-3" };
  const client = await auth.signIn(again);
  await client.flush();
  const stale = frozen.signOut();
  frozen.become("visible");
  await Promise.all([stale, origin.pass(1)]);
  assert.deepEqual([frozen.status.login, client.status.state], [again, "open"]);
  assert.deepEqual(
    log.filter((entry) => entry !== "revoke login-1"),
    ["erase ada"],
  );
});

test("signIn ends another login first, and updates the same one", async (t) => {
  const origin = new Origin(t);
  const { log, options } = application(t);
  const auth = origin.openAuth(options);
  const client = await auth.signIn(ADA);
  assert.equal(await auth.signIn({ ...ADA, token: "newer" }), client);
  assert.deepEqual([auth.status.login?.token, log], ["newer", []]);
  await client.send("bob", "bye");
  await auth.signIn(EVE);
  await origin.pass(1);
  assert.deepEqual([origin.station.received, log], [["bye"], ["erase ada", "revoke login-1"]]);
  await assert.rejects(auth.signIn({ user: "ada" } as never), /needs id/);
  await assert.rejects(auth.signOut({ timeout: -1 }), RangeError);
});

test("the client's own signOut ends the login too", async (t) => {
  for (const erase of [true, false]) {
    const origin = new Origin(t);
    const { log, options } = application(t);
    const auth = origin.openAuth(options);
    const client = await auth.signIn(ADA);
    await client.flush().then(() => client.signOut({ erase }));
    await origin.pass(5);
    assert.deepEqual([auth.status.state, log], ["signed-out", ["erase ada", "revoke login-1"]]);
    assert.doesNotMatch(origin.content, TRACES);
    auth.kill();
  }
});

test("when the browser clears its storage, no new key is enrolled and the login is revoked", async (t) => {
  const origin = new Origin(t);
  const { log, options } = application(t);
  const auth = origin.openAuth(options);
  const client = await auth.signIn(ADA);
  await client.flush();
  for (const name of ["auth", "ada"]) origin.storage(name).store.records.clear();
  origin.store.gate = t.mock.fn(
    async () => {},
    () => Promise.reject(new Error("closed")),
    { times: 1 },
  );
  client.networkChanged();
  await origin.pass(5);
  assert.deepEqual([auth.status.state, log, options.enrol.mock.callCount()], ["signed-out", ["revoke login-1"], 1]);
});

test("a service worker does not end a login that is not enrolled yet, and completes its sign-out", async (t) => {
  const origin = new Origin(t);
  const { log, options } = application(t);
  options.enrol.mock.mockImplementation(() => Promise.reject(new Error("unavailable")));
  const page = origin.openAuth(options);
  await page.signIn(ADA);
  await origin.pass(1);
  page.become("frozen");
  const worker = origin.openAuth(options, true);
  await assert.rejects((await worker.load()).client?.sync() ?? Promise.resolve(), { code: "signed-out" });
  await origin.pass(5);
  assert.deepEqual([worker.status.state, log], ["signed-in", []]);
  await worker.signOut();
  assert.doesNotMatch(origin.content, TRACES);
});

test("a tab that opens late in a sign-out and is frozen leaves the user's next login alone", async (t) => {
  for (let count = 0; count < 6; count++) {
    const origin = new Origin(t);
    const { options } = application(t);
    const auth = origin.openAuth(options);
    await auth.signIn(ADA).then((client) => client.flush());
    let finishErasure = () => {};
    options.erase.mock.mockImplementationOnce(
      () => new Promise((resolve) => (finishErasure = () => resolve(undefined))),
    );
    const signedOut = auth.signOut();
    await origin.pass(1);
    const late = origin.openAuth(options);
    await new Promise((resolve) => late.onStatus(resolve));
    for (let step = 0; step < count; step++) await Promise.resolve();
    late.become("frozen");
    finishErasure();
    await signedOut;
    await origin.pass(1);
    const client = await auth.signIn({ ...ADA, id: "login-3" });
    await client.flush();
    late.become("visible");
    await origin.pass(5);
    assert.deepEqual([client.status.state, late.status.login?.id], ["open", "login-3"]);
    for (const tab of [auth, late]) tab.kill();
  }
});

test("a tab that wakes after only the intent was saved does not use the key", async (t) => {
  const origin = new Origin(t);
  const { options } = application(t);
  const [auth, frozen] = [origin.openAuth(options), origin.openAuth(options)];
  const client = await auth.signIn(ADA);
  client.onEvent(() => {});
  await queueOnSilentLink(origin, client);
  await frozen.load();
  frozen.become("frozen");
  origin.committed = t.mock.fn(() => {}, auth.kill, { times: 1 });
  void auth.signOut({ discard: true }).catch(() => {});
  await origin.pass(60);
  origin.station.isSilent = false;
  const { sessions } = origin.station;
  const { store } = origin.storage("auth");
  const load = store.load.bind(store);
  store.load = () => new Promise((resolve) => setTimeout(resolve, 100)).then(load);
  frozen.become("visible");
  await origin.pass(5);
  assert.deepEqual(
    [frozen.status.state, frozen.status.discarded, origin.station.sessions],
    ["signed-out", 2, sessions],
  );
});

test("messages that fail before or during a sign-out wait for the same user, unless they were dismissed", async (t) => {
  const origin = new Origin(t);
  const auth = origin.openAuth();
  const client = await auth.signIn(ADA);
  const [dismissed] = await client.sendMany("bob", ["refuse 1", "refuse 2", "fine"]);
  await client.flush().then(() => client.dismiss(dismissed?.key as MessageKey));
  await client.send("bob", "refuse 3");
  await Promise.all([auth.signOut(), origin.pass(1)]);
  assert.deepEqual(auth.status.outboxes, [{ user: "ada", pending: 0, failed: 2, problem: null, problemCode: null }]);
  assert.doesNotMatch(origin.content, /secretKey|refuse 1|fine/);
  origin.stations.set("ada", new Station());
  const unsent = await (await auth.signIn({ ...ADA, id: "login-3" })).unsent();
  assert.deepEqual(
    unsent.map(({ text, state }) => `${state}: ${text}`),
    ["refused: refuse 2", "refused: refuse 3"],
  );
});

test("`discard` counts each listed message once, including the requests that await a reply", async (t) => {
  const origin = new Origin(t);
  const auth = origin.openAuth();
  const client = await auth.signIn(ADA);
  client.onEvent(() => {});
  const [answered] = await client.sendMany("bob", ["answered", "stored", "refuse"], { expectsReply: true });
  await client.send("bob", "needs no reply").then(() => client.flush());
  origin.station.reply("bob", answered?.key ?? null, "answer");
  await origin.pass(1);
  origin.station.isSilent = true;
  await client.send("bob", "pending request", { expectsReply: true });
  await client.send("bob", "pending");
  await client.subscribe("news");
  const listed = (await client.unsent()).map(({ text }) => text);
  assert.deepEqual(listed, ["stored", "refuse", "pending request", "pending"]);
  assert.deepEqual(await auth.signOut({ discard: true }), { discarded: listed.length, pending: 0 });
  assert.deepEqual([auth.status.discarded, (await origin.openAuth().load()).discarded], [listed.length, 0]);
});
