/** The messages that a sign-out, or a new login, finds in the outbox. */

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { TabMessage } from "../src/client/protocol.js";
import { UnsentView } from "../src/client/unsent-view.js";
import type { AuthOptions, Revocation } from "../src/index.js";
import { decodeText, EMPTY } from "../src/wire/bytes.js";
import { encode } from "../src/wire/cbor.js";
import { OPTIONS, Station } from "./client-station.js";
import { Origin, textOf } from "./client-tabs.js";

const ADA = { user: "ada", id: "ada-1" };
const AGAIN = { user: "ada", id: "ada-2" };
const EVE = { user: "eve", id: "eve-1" };
const REVOKED = { reason: "too many devices" };

/** Return a device on which Ada has a message in her outbox, and her link is silent. */
async function scene(t: TestContext, more: Pick<AuthOptions, "checkRevoked"> = {}, origin = new Origin(t)) {
  const revoked = new Set<string>();
  const options = { enrol: t.mock.fn(OPTIONS.enrol), revoke: (id: string) => void revoked.add(id), ...more };
  const auth = origin.openAuth(options);
  const client = await auth.signIn(ADA);
  await client.sync();
  const { station } = origin;
  station.isSilent = true;
  await client.send("bob", "private");
  const signOut = async () => (await Promise.all([auth.signOut(), origin.pass(6)]))[0];
  return { origin, station, options, auth, client, revoked, signOut };
}

/** Return a device whose keystore returns null while `isLocked`. */
function withKeystore(t: TestContext) {
  const origin = new Origin(t);
  const vault = { key: null as string | null, isLocked: false };
  origin.keystore = {
    get: async () => (vault.isLocked ? null : vault.key),
    set: async (key) => void Object.assign(vault, { key }),
    delete: async () => void Object.assign(vault, { key: null }),
  };
  return { origin, vault };
}

test("the outboxes of two users outlast a day and a kill, and each host is revoked after its own", async (t) => {
  const { origin, station, options, auth, revoked, signOut } = await scene(t);
  assert.deepEqual(await signOut(), { discarded: 0, pending: 1 });
  const second = new Station();
  origin.stations.set("eve", second);
  const eve = await auth.signIn(EVE); // no time passes
  assert.deepEqual([await eve.sync(), await eve.unsent()], [true, []]);
  second.isSilent = true;
  await eve.send("bob", "from eve");
  await signOut();
  await origin.pass(300);
  auth.kill();
  origin.time.step(86_400);

  const tabs = [origin.openAuth(options), origin.openAuth(options)];
  for (const tab of tabs) tab.onStatus(() => {});
  second.isSilent = false;
  await origin.pass(60);
  assert.deepEqual([second.received, [...revoked]], [["from eve"], [EVE.id]]);
  for (const { status } of tabs)
    assert.deepEqual(
      status.outboxes.map(({ user, pending, problemCode }) => [user, pending, problemCode]),
      [["ada", 1, "link"]],
    );
  station.isSilent = false;
  await origin.pass(90);
  assert.deepEqual([station.received, [...revoked], tabs[1]?.status.outboxes], [["private"], [EVE.id, ADA.id], []]);
  assert.doesNotMatch(origin.content, /private|from eve|secretKey|ada/);
});

test("a sender keeps and acknowledges nothing, so the user's next login gets the waiting messages", async (t) => {
  const { origin, station, options, auth, revoked, signOut } = await scene(t);
  origin.store.records.set("any-other-table/1", encode([1, 1, "received earlier"]));
  await signOut();
  station.mail("received later");
  [station.isSilent, station.ignoresData] = [false, true];
  const { sessions } = station;
  await origin.pass(90);
  assert.ok(station.sessions > sessions && !station.acknowledged);
  assert.doesNotMatch(origin.content, /received/);

  station.ignoresData = false;
  const saved: string[] = [];
  (await auth.signIn(AGAIN)).onEvent((event) => void saved.push(textOf(event)));
  await origin.pass(5);
  assert.deepEqual(
    [saved, station.received, options.enrol.mock.callCount(), revoked.size],
    [["received later"], ["private"], 1, 0],
  );
  await signOut();
  assert.deepEqual([...revoked], [ADA.id, AGAIN.id]);
});

test("a new login of the same user keeps the host, wherever the change is killed", async (t) => {
  for (let count = 1; count < 16; count++) {
    const { origin, station, options, auth, revoked } = await scene(t);
    void auth.signIn(AGAIN).catch(() => {});
    for (let turn = 0; turn < count; turn++) await new Promise(setImmediate);
    auth.kill();
    await origin.pass(60);
    station.isSilent = false;
    const next = origin.openAuth(options);
    const { login, client } = await next.load();
    await client?.flush();
    assert.deepEqual(
      [login, station.received, options.enrol.mock.callCount(), revoked.size],
      [AGAIN, ["private"], 1, 0],
    );
    next.kill();
  }
});

test("a sign-in that races with the end of the sending gets a new host exactly if the old one is revoked", async (t) => {
  const outcomes = new Set<number>();
  for (let count = 0; count < 24; count++) {
    const { origin, station, options, auth, revoked } = await scene(t);
    station.isSilent = false;
    await auth.signOut({ timeout: 0 });
    for (let turn = 0; turn < count; turn++) await new Promise(setImmediate);
    if (count % 2) auth.kill();
    const other = origin.openAuth(options);
    options.enrol.mock.mockImplementation((request) => {
      origin.stations.set("ada", new Station());
      return OPTIONS.enrol(request);
    });
    await Promise.all([other.signIn(AGAIN).then((client) => client.flush()), origin.pass(10)]);
    assert.deepEqual([station.received, options.enrol.mock.callCount() - 1], [["private"], revoked.size], `${count}`);
    outcomes.add(revoked.size);
    for (const tab of [auth, other]) tab.kill();
  }
  assert.equal(outcomes.size, 2);
});

test("only the backend's word ends a refused host, and only its user gets the text and the reason", async (t) => {
  const checkRevoked = t.mock.fn(async (_: string): Promise<Revocation | null> => null);
  const { origin, station, auth, revoked, signOut } = await scene(t, { checkRevoked });
  await signOut();
  [station.isSilent, station.refusal] = [false, "revoked"];
  await origin.pass(120);
  assert.deepEqual(
    [auth.status.outboxes[0]?.pending, revoked.size, checkRevoked.mock.calls[0]?.arguments[0]],
    [1, 0, ADA.id],
  );
  checkRevoked.mock.mockImplementation(async () => REVOKED);
  await origin.pass(60);
  const outbox = { user: "ada", pending: 0, failed: 1, problem: REVOKED.reason, problemCode: "revoked" };
  assert.deepEqual([auth.status.outboxes, [...revoked]], [[outbox], [ADA.id]]);
  assert.doesNotMatch(origin.content, /secretKey/);

  for (const user of ["ada", "eve"]) origin.stations.set(user, new Station());
  assert.deepEqual(await (await auth.signIn(EVE)).unsent(), []);
  const [message, ...others] = await (await auth.signIn(AGAIN)).unsent();
  assert.deepEqual(
    [message?.text, message?.state, message?.reason, others],
    ["private", "unknown", REVOKED.reason, []],
  );
});

for (const canAsk of [true, false]) {
  test(`a revoked host is replaced ${canAsk ? "on the backend's word" : "by signing out and in again"}`, async (t) => {
    const { origin, station, options, auth, revoked, signOut } = await scene(
      t,
      canAsk ? { checkRevoked: async () => REVOKED } : {},
    );
    [station.isSilent, station.refusal] = [false, "revoked"];
    const next = new Station();
    options.enrol.mock.mockImplementation((request) => {
      origin.stations.set("ada", next);
      return OPTIONS.enrol(request);
    });
    if (!canAsk) {
      await origin.pass(60);
      assert.equal(auth.status.client?.status.problemCode, "revoked");
      await signOut();
    }
    const client = await auth.signIn(AGAIN);
    client.onStatus(() => {});
    await origin.pass(5);
    const texts = (await client.unsent()).map(({ text }) => text);
    await client.send("bob", "new").then(() => client.flush());
    const devices = new Set(options.enrol.mock.calls.map(({ arguments: [{ device }] }) => device));
    assert.deepEqual([texts, next.received, [...revoked], devices.size], [["private"], ["new"], [ADA.id], 2]);
  });
}

test("a temporary refusal does not end a signed-out host", async (t) => {
  const { origin, station, auth, revoked, signOut } = await scene(t);
  await signOut();
  [station.isSilent, station.refusal] = [false, "revoked"];
  await origin.pass(60);
  const [outbox] = auth.status.outboxes;
  assert.deepEqual([outbox?.pending, outbox?.problemCode, revoked.size], [1, "key-refused", 0]);
  station.refusal = null;
  await origin.pass(120);
  assert.deepEqual([station.received, [...revoked], auth.status.outboxes], [["private"], [ADA.id], []]);
});

test("the outbox of a replaced host says why it waits, and its user gets the text back", async (t) => {
  const { origin, station, auth, client, revoked, signOut } = await scene(t, { checkRevoked: async () => null });
  [station.isSilent, station.ignoresData] = [false, true];
  station.say([15, 0]);
  await origin.pass(1);
  const { problem } = client.status;
  await signOut();
  await origin.pass(600);
  const expected = { user: "ada", pending: 1, failed: 0, problem, problemCode: "replaced" };
  assert.deepEqual([auth.status.outboxes, revoked.size], [[expected], 0]);
  station.ignoresData = false;
  const again = await auth.signIn(AGAIN);
  again.onStatus(() => {});
  await origin.pass(5);
  assert.equal(again.status.problemCode, "replaced");
  await Promise.all([again.rejoin(), origin.pass(10)]);
  const unsent = (await again.unsent()).map(({ state, text }) => [state, text]);
  assert.deepEqual([unsent, revoked.size], [[["unknown", "private"]], 0]); // it was in transit
});

for (const hasSignedOut of [false, true]) {
  for (const fault of ["revoked", "bad-credential"]) {
    test(`an inherited host outlasts the problem ${fault}${hasSignedOut ? ", after a sign-out" : ""}`, async (t) => {
      const { origin, vault } = withKeystore(t);
      const { station, options, auth, revoked, signOut } = await scene(t, {}, origin);
      if (hasSignedOut) await signOut();
      station.mail("waiting");
      if (fault === "revoked") [station.isSilent, station.refusal] = [false, fault];
      else vault.isLocked = true;
      const client = await auth.signIn(AGAIN);
      client.onStatus(() => {});
      await origin.pass(60);
      assert.equal(client.status.problemCode, fault);
      auth.kill();

      [station.isSilent, station.refusal, vault.isLocked] = [false, null, false];
      const saved: string[] = [];
      (await origin.openAuth(options).load()).client?.onEvent((event) => void saved.push(textOf(event)));
      await origin.pass(5);
      assert.deepEqual(
        [saved, station.received, options.enrol.mock.callCount(), revoked.size],
        [["waiting"], ["private"], 1, 0],
      );
    });
  }
}

test("a sender reports a key that the keystore does not return, and tries again", async (t) => {
  const { origin, vault } = withKeystore(t);
  const { station, auth, revoked, signOut } = await scene(t, {}, origin);
  vault.isLocked = true;
  await signOut();
  const [outbox] = auth.status.outboxes;
  assert.deepEqual([outbox?.pending, outbox?.problemCode, !!vault.key], [1, "bad-credential", true]);
  vault.isLocked = station.isSilent = false;
  await origin.pass(90);
  assert.deepEqual([station.received, [...revoked], vault.key], [["private"], [ADA.id], null]);
});

test("signing out and in again replaces a host whose key is lost", async (t) => {
  const { origin, vault } = withKeystore(t);
  const { options, auth, revoked } = await scene(t, {}, origin);
  auth.kill();
  vault.key = null;
  origin.stations.set("ada", new Station());
  const restored = origin.openAuth(options);
  (await restored.load()).client?.onStatus(() => {});
  await origin.pass(1);
  await Promise.all([restored.signOut(), origin.pass(6)]);
  const client = await restored.signIn(AGAIN);
  const [unsent] = await Promise.all([client.unsent(), origin.pass(5)]);
  assert.deepEqual(
    [unsent.map(({ text }) => text), options.enrol.mock.callCount(), [...revoked]],
    [["private"], 2, [ADA.id]],
  );
});

test("a sign-out keeps the outbox although the owner knows only how to erase everything", async (t) => {
  const origin = new Origin(t);
  const storage = origin.storage("ada");
  const { openChannel } = storage;
  const understood = (message: TabMessage) => {
    const request = message.type === "call" && message.call.request;
    if (request && request.type === "signOut")
      Object.assign(request, { discard: request.erase, erasesReceived: false });
    return message;
  };
  const open: typeof openChannel = (receive) => openChannel((message) => receive(understood(structuredClone(message))));
  Object.assign(storage, { openChannel: open });
  const owner = origin.open();
  Object.assign(storage, { openChannel });
  await owner.sync();
  origin.store.records.set("any-other-table/1", encode([1, 1, "received earlier"]));
  const { station, revoked, signOut } = await scene(t, {}, origin);
  assert.deepEqual([owner.status.owner, await signOut()], [true, { discarded: 0, pending: 1 }]);
  assert.equal(owner.status.state, "signed-out");
  assert.doesNotMatch(origin.content, /received/);
  station.isSilent = false;
  await origin.pass(90);
  assert.deepEqual([station.received, [...revoked]], [["private"], [ADA.id]]);
});

test("a record has format 2 exactly while a tab that knows only format 1 would destroy the outbox", async (t) => {
  const { origin, station, auth, signOut } = await scene(t);
  const read = (store: string, name: string) =>
    JSON.parse(decodeText(origin.storage(store).store.records.get(name) ?? EMPTY));
  const seen = new Set<string>();
  origin.committed = () => {
    const { format, ending, inherited, outboxes } = read("auth", "auth");
    const profile = read("ada", "client");
    seen.add(`auth ${format} ${!!(ending || inherited.length || outboxes.length)}`);
    seen.add(`client ${profile.format} ${!!profile.intent?.erase}`);
  };
  await (await auth.signIn(AGAIN)).unsent();
  await signOut();
  station.isSilent = false;
  await origin.pass(90);
  assert.deepEqual([...seen].sort(), ["auth 1 false", "auth 2 true", "client 1 false", "client 2 true"]);
});

test("an explicit choice, or the deletion of the account, erases a waiting outbox", async (t) => {
  for (const isDeleted of [false, true]) {
    const checkRevoked = async () => ({ reason: "deleted", discard: true });
    const { origin, station, options, auth, revoked, signOut } = await scene(t, { checkRevoked });
    await signOut();
    if (isDeleted) [station.isSilent, station.refusal] = [false, "revoked"];
    else assert.equal(await origin.openAuth(options).discard("ada"), 1);
    await origin.pass(isDeleted ? 60 : 1);
    assert.deepEqual([auth.status.outboxes, [...revoked], station.received], [[], [ADA.id], []]);
    assert.doesNotMatch(origin.content, /private|secretKey/);
    auth.kill();
  }
});

test("the view of unsent messages says whether the agent has answered", async (t) => {
  const origin = new Origin(t);
  const view = new UnsentView(origin.open());
  t.after(view.subscribe(() => {}));
  assert.deepEqual([view.current().length, view.current().isKnown], [0, false]);
  await origin.pass(1);
  assert.deepEqual([view.current().length, view.current().isKnown], [0, true]);
});
