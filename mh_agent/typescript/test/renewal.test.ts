/** How an agent renews a login that expires. */

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type AgentOptions, type CredentialSource, openAgent, SignInRequired } from "../src/index.js";
import { encodeKey } from "../src/wire/z85.js";
import { Station } from "./client-station.js";
import { CACHED_CRYPTO, passOf, withLongPauses, withPass } from "./passes.js";
import { filled } from "./recording.js";
import { CREDENTIAL, MemoryStore } from "./scripted.js";
import { Time } from "./time.js";

const [HOUR, DAY] = [3600, 86_400];

interface Setting extends Omit<AgentOptions, "renew"> {
  lifetime?: number;
  /** The seconds since the saved pass was issued. Null if the credential has none. */
  age?: number | null;
  /** The error of the device's clock. */
  skew?: number;
  hasCallback?: boolean;
}

/** Return an agent whose station requires a pass. `calls` has the times of its renewals, in seconds from the start. */
async function scene(t: TestContext, { lifetime = HOUR, age = 0, skew = 0, hasCallback = true, ...options }: Setting) {
  const time = new Time(t);
  const start = Date.now() / 1000;
  const clock = () => Date.now() / 1000 - skew;
  time.step(skew);
  const station = Object.assign(new Station(), { clock: clock as Station["clock"] });
  const issue = (until = clock() + lifetime) => withPass(CREDENTIAL, passOf(clock(), until));
  const backend = { answer: (() => issue()) as CredentialSource };
  const calls: number[] = [];
  const renew: CredentialSource = (context) => {
    calls.push(Math.round(clock() - start));
    return backend.answer(context);
  };
  const saved = age === null ? CREDENTIAL : withPass(CREDENTIAL, passOf(start - age, start - age + lifetime));
  const store = new MemoryStore();
  const platform = {
    openStore: async () => store,
    openSocket: station.openSocket,
    randomBytes: withLongPauses,
  };
  const agent = await openAgent(saved, platform, {
    pingIdle: DAY,
    crypto: CACHED_CRYPTO,
    ...options,
    renew: hasCallback ? renew : undefined,
  });
  t.after(() => agent.close({ timeout: 0 }));
  return { time, station, agent, backend, calls, issue, start };
}

test("`renew` attaches a lapsed host at once, and extends a session with one PING", async (t) => {
  const { time, station, agent, issue } = await scene(t, { age: null, hasCallback: false });
  await agent.send("bob", "kept");
  await time.pass(100);
  assert.deepEqual([agent.status.lapsed, agent.status.outbox, agent.status.ended], [true, 1, null]);
  assert.match(`${agent.status.problem}`, /lapsed \(the pass has ended\).*call renew\(\)/);
  agent.renew(issue().replace(/secret = .*\n/, ""));
  await time.pass(10);
  assert.deepEqual([agent.status.lapsed, agent.status.problem, station.received], [false, null, ["kept"]]);
  const credential = issue();
  for (const text of [credential, credential, CREDENTIAL]) agent.renew(text);
  await time.pass(HOUR - 5);
  assert.deepEqual([agent.status.state, station.sessions, station.extensions.length], ["open", 1, 1]);
});

test("`renew` refuses the credential of another group, host or key, and a damaged pass", async (t) => {
  const { time, station, agent, issue } = await scene(t, { age: null, hasCallback: false });
  await time.pass(1);
  for (const [old, replacement, message] of [
    ['"test"', '"other"', /for the host other\/ada, not for test\/ada/],
    ['"ada"', '"eve"', /for the host test\/eve/],
    [/public = .*/, `public = "${encodeKey(filled(32, 1))}"`, /another key/],
    ['pass = "', 'pass = "0', /pass is damaged/],
    ["format", "?", /not TOML/],
  ] as const)
    assert.throws(() => agent.renew(issue().replace(old, () => replacement)), { code: "bad-credential", message });
  await time.pass(100);
  assert.deepEqual([agent.status.lapsed, station.sessions], [true, 0]);
});

for (const [name, setting, expected] of [
  ["a new pass", {}, [1800, 3600, 5400]],
  ["a saved pass", { age: 1000 }, [800, 2600, 4400]],
  ["a clock that is a week fast", { skew: 7 * DAY, age: 10 }, [0, 1800, 3600, 5400]],
  ["a clock that is a week slow", { skew: -7 * DAY, age: 1000 }, [1800, 3600, 5400]],
  ["a slow clock and a pass that has ended", { skew: -7 * DAY, age: DAY }, [0, 1800, 3600, 5400]],
  ["a host that has no pass yet", { age: null }, [0, 1800, 3600, 5400]],
] as const) {
  test(`renewals come at half of the lifetime, or on a refusal: ${name}`, async (t) => {
    const { time, station, agent, calls } = await scene(t, setting);
    await time.pass(6000);
    assert.deepEqual([calls, agent.status.state, station.sessions], [expected, "open", 1]);
  });
}

test("a lifetime may be longer than a timer", async (t) => {
  const { time, calls } = await scene(t, { lifetime: 60 * DAY });
  await time.pass(31 * DAY);
  assert.deepEqual(calls, [30 * DAY]);
});

test("sleep counts towards the lifetime", async (t) => {
  const { time, agent, calls } = await scene(t, {});
  await time.pass(100);
  time.step(1000);
  agent.resume();
  await time.pass(800);
  assert.deepEqual(calls, [1800]);
});

test("a suspended agent does not renew, and a drain after a week renews and completes", async (t) => {
  const { time, station, agent, calls } = await scene(t, { suspended: true });
  await agent.send("bob", "queued");
  station.mail("waiting");
  await time.pass(7 * DAY);
  assert.deepEqual(calls, []);
  const [drain, texts] = [agent.drain(), [] as string[]];
  const read = async () => {
    for await (const event of drain) await event.ack().then(() => texts.push("text" in event ? event.text : ""));
  };
  await Promise.all([read(), time.pass(5)]);
  await time.pass(DAY);
  assert.deepEqual([drain.complete, texts, station.received, calls], [true, ["waiting"], ["queued"], [7 * DAY]]);
});

test("calls do not overlap, end after 30 s, and are aborted by `close`", async (t) => {
  const { time, agent, backend, calls } = await scene(t, { age: null });
  const signals: AbortSignal[] = [];
  backend.answer = ({ signal }) => new Promise(() => signals.push(signal));
  await time.pass(10);
  agent.networkChanged();
  await time.pass(25);
  assert.deepEqual(
    [calls, signals.map(({ aborted }) => aborted)],
    [
      [0, 30],
      [true, false],
    ],
  );
  assert.match(`${agent.status.problem}`, /did not answer within 30 s/);
  await agent.close();
  await time.pass(HOUR);
  assert.deepEqual([calls.length, signals[1]?.aborted], [2, true]);
});

test("the pauses after failures grow to a limit, and a network change or a resume ends one", async (t) => {
  const { time, agent, backend, calls } = await scene(t, { age: null });
  backend.answer = () => new Response("down", { status: 503 });
  await time.pass(300);
  const pauses = calls.slice(1).map((at, index) => at - (calls[index] as number));
  assert.ok(pauses.length < 20 && Math.max(...pauses) <= 60 && (pauses.at(-1) as number) >= 30, `${pauses}`);
  assert.match(`${agent.status.problem}`, /lapsed.*503: down/);
  assert.equal(agent.status.signInRequired, false);
  for (const hurry of [() => agent.networkChanged(), () => agent.suspend().then(() => agent.resume())]) {
    await time.pass(100);
    const before = calls.length;
    await hurry();
    await time.pass(0.01);
    assert.equal(calls.length, before + 1);
  }
});

for (const fault of ["the same end", "the same credential", "a pass that is refused", "no pass", "another host"]) {
  test(`a backend that keeps returning ${fault} causes no loop`, async (t) => {
    const { time, station, agent, backend, calls, issue, start } = await scene(t, { lifetime: 60 });
    const [first, good] = [issue(), backend.answer];
    backend.answer = () =>
      ({
        "the same end": issue(start + 60),
        "the same credential": first,
        "no pass": CREDENTIAL,
        "another host": issue().replace('"ada"', '"eve"'),
      })[fault] ?? issue();
    if (fault === "a pass that is refused") station.refusal = "lapsed";
    agent.networkChanged();
    await time.pass(360);
    assert.ok(calls.length > 5 && calls.length < 25, `${calls}`);
    assert.equal(agent.status.lapsed, true);
    [backend.answer, station.refusal] = [good, null];
    await time.pass(61);
    assert.equal(agent.status.state, "open");
  });
}

test("a lapse ends the pause that a cached token has caused", async (t) => {
  const { time, agent, backend, issue, start } = await scene(t, {});
  backend.answer = () => issue(Date.now() / 1000 < start + HOUR ? start + HOUR : undefined);
  await time.pass(HOUR + 1);
  assert.equal(agent.status.state, "open");
});

test("an agent stops asking when logins no longer expire, and never asks if they never did", async (t) => {
  for (const [age, expected] of [
    [0, [1800]],
    [null, []],
  ] as const) {
    await t.test(`${age}`, async (t) => {
      const { time, station, agent, backend, calls } = await scene(t, { age, suspended: true });
      [station.clock, backend.answer] = [null, () => CREDENTIAL];
      agent.resume();
      await time.pass(DAY);
      assert.deepEqual([calls, agent.status.problem], [expected, null]);
    });
  }
});

for (const [name, refuse] of Object.entries<CredentialSource>({
  401: () => new Response("", { status: 401 }),
  403: async () => new Response("", { status: 403 }),
  SignInRequired: () => Promise.reject(new SignInRequired()),
})) {
  test(`after ${name}, the user must sign in, nothing is lost, and the agent asks rarely`, async (t) => {
    const { time, station, agent, backend, calls } = await scene(t, {});
    const [good, reported] = [backend.answer, new Set<string>()];
    agent.onStatus(({ signInRequired, lapsed }) => reported.add(`${signInRequired} ${lapsed}`));
    backend.answer = refuse;
    await time.pass(HOUR + 100);
    assert.deepEqual([...reported], ["false false", "true false", "true true"]);
    assert.match(`${agent.status.problem}`, /sign in again$/);
    assert.ok(calls.length > 3 && calls.length < 9, `${calls}`);
    await agent.send("bob", "meanwhile");
    backend.answer = good;
    await time.pass(600);
    assert.deepEqual(
      [agent.status.signInRequired, agent.status.problem, station.received],
      [false, null, ["meanwhile"]],
    );
  });
}
