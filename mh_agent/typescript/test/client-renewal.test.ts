/** How a client renews a login that expires, and what a refusal, a new sign-in or a sign-out then does. */

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type AuthOptions, type Client, type EnrolRequest, SignInRequired } from "../src/index.js";
import { OPTIONS } from "./client-station.js";
import { Origin, textOf } from "./client-tabs.js";
import { CACHED_CRYPTO, passOf, withLongPauses, withPass } from "./passes.js";

const LIFETIME = 100;
const ADA = { user: "ada", id: "ada-1", token: "first" };
type Login = typeof ADA;

/** Return a device whose station requires a pass, and a backend that accepts one token. */
function scene(t: TestContext) {
  const origin = new Origin(t);
  const { station } = origin;
  const group = { skew: 0 };
  const clock = () => Date.now() / 1000 - group.skew;
  station.clock = clock;
  const backend = { token: "first", edit: (credential: string) => credential, gate: Promise.resolve() };
  const [requests, erased, revoked] = [[] as EnrolRequest[], [] as string[], [] as string[]];
  const options = {
    crypto: CACHED_CRYPTO,
    randomBytes: (size) => (size === 4 ? withLongPauses(size) : (OPTIONS.randomBytes?.(size) as Uint8Array)),
    enrol: async (request, { token } = ADA) => {
      requests.push(request);
      const isRefused = token !== backend.token;
      await backend.gate;
      if (isRefused) return new Response("the session has ended", { status: 401 });
      return backend.edit(withPass((await OPTIONS.enrol(request)) as string, passOf(clock(), clock() + LIFETIME)));
    },
    erase: ({ id }) => void erased.push(id),
    revoke: (id) => void revoked.push(id),
  } satisfies AuthOptions<Login>;
  return { origin, station, group, backend, requests, erased, revoked, options };
}

/** As `scene`, with two tabs in which Ada's login has lapsed, and a message that waits in each direction. */
async function lapsed(t: TestContext) {
  const all = scene(t);
  const { origin, station, backend, options } = all;
  const tabs = [origin.openAuth(options), origin.openAuth(options)] as const;
  await (await tabs[0].signIn(ADA)).sync();
  const { client } = await tabs[1].load();
  backend.token = "second";
  await origin.pass(LIFETIME + 5);
  await client?.send("bob", "queued");
  station.mail("waiting");
  await origin.pass();
  return { ...all, tabs };
}

const stateOf = ({ status }: Client) => [status.lapsed, status.signInRequired, status.problemCode];

test("a client renews with the same key, and the next start has the newest pass", async (t) => {
  const { origin, station, requests, options } = scene(t);
  const tabs = await origin.three(options);
  await origin.pass(2 * LIFETIME + 10);
  assert.deepEqual(
    requests.map(({ host }) => host),
    [undefined, "ada", "ada", "ada", "ada"],
  );
  assert.equal(new Set(requests.map(({ device, publicKey }) => device + publicKey)).size, 1);
  assert.equal(station.sessions, 1);
  for (const tab of tabs) tab.become("frozen");
  const next = origin.open({ ...options, enrol: () => assert.fail("no renewal is due") });
  assert.equal(await next.sync(), true);
});

test("without a pass, `enrol` is called once, and a new login erases the app's data", async (t) => {
  const { origin, station, backend, requests, erased, options } = scene(t);
  [station.clock, backend.edit] = [null, (text) => text.replace(/pass = .*\n/, "")];
  const auth = origin.openAuth(options);
  await (await auth.signIn(ADA)).sync();
  await auth.signIn({ ...ADA, token: "second" });
  await origin.pass(600);
  await (await auth.signIn({ ...ADA, id: "ada-2" })).sync();
  assert.deepEqual([requests.length, station.sessions, erased, auth.status.dataKey], [1, 2, ["ada-1"], "ada-2"]);
});

test("a service worker renews a lapsed host for a push, although the device's clock is slow", async (t) => {
  const { origin, station, group, requests, options } = scene(t);
  const page = origin.openAuth(options);
  await (await page.signIn(ADA)).sync();
  page.kill();
  group.skew = -7 * 86_400;
  station.mail("pushed");
  const { client } = await origin.openAuth(options, true).load();
  const saved: string[] = [];
  client?.onEvent((event) => void saved.push(textOf(event)));
  const [isComplete] = await Promise.all([client?.sync(), origin.pass(2)]);
  assert.deepEqual([isComplete, saved, requests.length], [true, ["pushed"], 2]);
});

for (const id of ["ada-1", "ada-2"]) {
  test(`all tabs ask for a sign-in, and one as ${id} continues at once with everything`, async (t) => {
    const { origin, station, tabs, erased, revoked, requests } = await lapsed(t);
    for (const { status } of tabs) {
      assert.deepEqual([status.signInRequired, ...stateOf(status.client as Client)], [true, true, true, "sign-in"]);
      assert.match(`${status.client?.status.problem}`, /401: the session has ended.*sign in again/);
    }
    const [saved, states] = [[] as string[], new Set<string>()];
    for (const tab of tabs) tab.onStatus(({ state }) => states.add(state));
    (await tabs[1].signIn({ ...ADA, id, token: "second" })).onEvent((event) => void saved.push(textOf(event)));
    await origin.pass(1);
    assert.deepEqual([station.received, saved, erased, revoked], [["queued"], ["waiting"], [], []]);
    assert.deepEqual([requests.filter(({ host }) => !host).length, states.has("signing-out")], [1, false]);
    for (const { status } of tabs) {
      assert.deepEqual([status.login?.id, status.dataKey, status.signInRequired], [id, "ada-1", false]);
      assert.deepEqual(stateOf(status.client as Client), [false, false, null]);
    }
    await Promise.all([tabs[0].signOut(), origin.pass(6)]);
    const ids = new Set(["ada-1", id]);
    assert.deepEqual([new Set(erased), new Set(revoked)], [ids, ids]);
    assert.doesNotMatch(origin.content, /ada-|pass/);
  });
}

test("a new login keeps the app's data, wherever the change is killed", async (t) => {
  for (let count = 1; count < 16; count++) {
    await t.test(`${count}`, async (t) => {
      const { origin, erased, options, requests } = scene(t);
      const auth = origin.openAuth(options);
      await (await auth.signIn(ADA)).sync();
      void auth.signIn({ ...ADA, id: "ada-2" }).catch(() => {});
      for (let turn = 0; turn < count; turn++) await new Promise(setImmediate);
      auth.kill();
      await origin.pass(1);
      const { login, dataKey } = await origin.openAuth(options).load();
      assert.deepEqual([login?.id, dataKey, erased, requests.length], ["ada-2", "ada-1", [], 1]);
    });
  }
});

test("a refusal of the old token that arrives after a sign-in delays nothing", async (t) => {
  const { origin, station, backend, tabs } = await lapsed(t);
  let answer = () => {};
  backend.gate = new Promise((resolve) => (answer = resolve));
  tabs[0].status.client?.retryRenewal();
  await origin.pass(1);
  await tabs[0].signIn({ ...ADA, token: "second" });
  answer();
  await origin.pass(1);
  assert.deepEqual([tabs[0].status.signInRequired, station.received], [false, ["queued"]]);
});

test("a refusal outlasts a restart without a network", async (t) => {
  const { origin, tabs, options } = await lapsed(t);
  for (const tab of tabs) tab.kill();
  const next = origin.openAuth({ ...options, enrol: () => Promise.reject(new Error("offline")) });
  await next.load();
  await origin.pass(1);
  assert.equal(next.status.signInRequired, true);
});

test("a refused first enrolment asks for a sign-in too", async (t) => {
  const { origin, options } = scene(t);
  const auth = origin.openAuth(options);
  const client = await auth.signIn({ ...ADA, token: "ended" });
  await origin.pass(100);
  assert.deepEqual([auth.status.signInRequired, client.status.problemCode], [true, "enrolment"]);
  await auth.signIn(ADA);
  await origin.pass(0.1);
  assert.deepEqual([auth.status.signInRequired, client.status.state], [false, "open"]);
});

for (const [name, old, replacement, problem] of [
  ["another host", '"ada"', '"ada2"', /for the host test\/ada2, not for test\/ada/],
  ["another key", 'public = "', 'public = "0', /another key/],
  ["no relay", "relays", "others", /names no relay/],
] as const) {
  test(`a renewal that names ${name} is not saved, and loses nothing`, async (t) => {
    const { origin, station, backend, tabs, erased, revoked, options } = await lapsed(t);
    backend.edit = (text) => text.replace(old, replacement);
    const client = await tabs[0].signIn({ ...ADA, id: "ada-2", token: "second" });
    await origin.pass(10);
    assert.match(`${client.status.problem}`, problem);
    for (const tab of tabs) tab.kill();
    backend.edit = (text) => text;
    await origin.openAuth(options).load();
    await origin.pass(1);
    assert.deepEqual([station.received, erased, revoked], [["queued"], [], []]);
  });
}

for (const choice of ["returns", "discards it"]) {
  test(`the outbox of a lapsed user who signs out stays hidden until that user ${choice}`, async (t) => {
    const { origin, station, tabs, erased, revoked, requests } = await lapsed(t);
    const calls = requests.length;
    const [result] = await Promise.all([tabs[0].signOut({ timeout: 1000 }), origin.pass(100)]);
    assert.deepEqual([result, revoked, requests.length], [{ discarded: 0, pending: 1 }, [], calls]);
    for (const { status } of tabs)
      assert.deepEqual([status.signInRequired, status.outboxes.map((one) => one.problemCode)], [false, ["lapsed"]]);
    assert.ok(erased.includes("ada-1"));
    if (choice === "returns") await tabs[0].signIn({ ...ADA, id: "ada-2", token: "second" });
    else await tabs[0].discard("ada");
    await origin.pass(2);
    const expected = choice === "returns" ? [["queued"], [], "ada-2"] : [[], ["ada-1"], null];
    assert.deepEqual([station.received, [...new Set(revoked)], tabs[0].status.dataKey], expected);
  });
}

test("an answer that arrives after a sign-out is not saved", async (t) => {
  const { origin, backend, options } = scene(t);
  const client = origin.open(options);
  await client.sync();
  let answer = () => {};
  backend.gate = new Promise((resolve) => (answer = resolve));
  await origin.pass(LIFETIME / 2 + 1);
  await client.signOut();
  answer();
  await origin.pass(1);
  assert.doesNotMatch(origin.content, /pass|secretKey/);
});

test("without `createAuth`, any tab repeats a renewal, and `finishSignOut` does not wait for a lapsed host", async (t) => {
  const { origin, station, backend, options } = scene(t);
  const [owner, other] = await origin.three(options);
  backend.token = "second";
  await origin.pass(LIFETIME + 5);
  assert.deepEqual(stateOf(other), [true, true, "sign-in"]);
  backend.token = "first";
  other.retryRenewal();
  await origin.pass(1);
  assert.deepEqual(stateOf(other), [false, false, null]);
  backend.edit = () => assert.fail("the backend is down");
  await origin.pass(LIFETIME + 5);
  assert.deepEqual(stateOf(other), [true, false, "lapsed"]);
  await owner.send("bob", "queued");
  await Promise.all([owner.signOut(), origin.pass(6)]);
  await assert.rejects(owner.finishSignOut(), SignInRequired);
  backend.edit = (text) => text;
  await Promise.all([origin.open(options).flush(), origin.pass(2)]);
  assert.deepEqual(station.received, ["queued"]);
});

for (const status of [401, 503])
  test(`an enrol that saves its token with signIn and then gets ${status} causes no loop`, async (t) => {
    const { origin, options } = scene(t);
    let calls = 0;
    const auth = origin.openAuth<Login>({
      ...options,
      enrol: async (request, login) => {
        if (!request.host) return options.enrol(request, login);
        if (++calls < 20) await auth.signIn({ ...login, token: `fresh-${calls}` });
        return new Response("no", { status });
      },
    });
    await (await auth.signIn(ADA)).sync();
    await origin.pass(LIFETIME / 2 + 5);
    for (let turn = 0; turn < 30; turn++) await origin.pass();
    assert.ok(calls >= 2 && calls <= 6, `${calls} calls`);
  });

test("a new login keeps the data of a host that has lapsed before its first pass", async (t) => {
  const { origin, options, erased, station, backend } = scene(t);
  const { clock } = station;
  [station.clock, backend.edit] = [null, (credential) => credential.replace(/pass = .*\n/, "")];
  const auth = origin.openAuth(options);
  const client = await auth.signIn(ADA);
  await client.sync();
  station.clock = clock;
  client.networkChanged();
  await origin.pass(5);
  assert.deepEqual(stateOf(client), [true, false, "lapsed"]);
  await auth.signIn({ ...ADA, id: "ada-2" });
  assert.deepEqual([erased, auth.status.dataKey], [[], "ada-1"]);
});
