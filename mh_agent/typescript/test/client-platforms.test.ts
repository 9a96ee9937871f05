/** The client's entry points: React Native on a real SQLite, Node on real files, and rendering on a server. */

import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { type TestContext, test } from "node:test";
import sqlite from "node-sqlite3-wasm";
import { createElement } from "react";
import { renderToString } from "react-dom/server";
import * as browser from "../src/browser.js";
import * as node from "../src/node.js";
import { useEvents, useStatus } from "../src/react.js";
import { createClient, type Database, open, type ReactNativeClientOptions } from "../src/react-native.js";
import { OPTIONS, Station } from "./client-station.js";
import { textOf } from "./client-tabs.js";
import { CREDENTIAL } from "./scripted.js";
import { Time } from "./time.js";

function newFolder(t: TestContext) {
  const path = mkdtempSync(`${tmpdir()}/client`);
  t.after(() => rmSync(path, { recursive: true }));
  const files = () => readdirSync(path).flatMap((name) => (name.endsWith(".lock") ? [] : [`${path}/${name}`]));
  return {
    path,
    files,
    content: () =>
      files()
        .map((file) => readFileSync(file, "latin1"))
        .join(),
  };
}

/** As in expo-sqlite, a name has one connection, which outlives the client. */
function newPhone(t: TestContext) {
  const [time, station, folder] = [new Time(t), new Station(), newFolder(t)];
  Object.assign(globalThis, { WebSocket: new Proxy(Object, { construct: station.openSocket }) });
  const connections = new Map<string, sqlite.Database>();
  const keys = new Map<string, string>();
  const listeners = new Map<string, (value: never) => void>();
  const listen = (type: string, listener: (value: never) => void) => {
    listeners.set(type, listener);
    return { remove: () => void listeners.delete(type) };
  };
  const options = {
    ...OPTIONS,
    enrol: t.mock.fn(OPTIONS.enrol),
    appState: { currentState: "active", addEventListener: listen },
    watchNetwork: (listener) => listen("network", listener).remove,
    openDatabase: (name): Database => {
      const connection = connections.get(name) ?? new sqlite.Database(`${folder.path}/${name}`);
      connections.set(name, connection);
      return { getAllAsync: async (sql, values) => connection.all(sql, values) };
    },
    keystore: {
      getItemAsync: async (name) => keys.get(name) ?? null,
      setItemAsync: async (name, value) => void keys.set(name, value),
      deleteItemAsync: async (name) => void keys.delete(name),
    },
  } satisfies ReactNativeClientOptions;
  const emit = (type: string, value: unknown) => {
    listeners.get(type)?.(value as never);
    return time.pass(1);
  };
  return { time, station, folder, connections, keys, listeners, options, emit };
}

test("pushes keep the order and leave the link as the app's state requires", async (t) => {
  const { time, station, options, listeners, emit } = newPhone(t);
  options.appState.currentState = "background";
  const client = createClient(options);
  const saved: string[] = [];
  client.onEvent(async (event) => {
    await new Promise((resolve) => setTimeout(resolve, textOf(event) === "question" ? 100 : 10));
    saved.push(textOf(event));
  });
  await time.pass(1);
  assert.equal(station.sessions, 0);
  for (const [during, isAttached] of [
    ["background", false],
    ["active", true],
    ["inactive", true],
    ["background", false],
  ]) {
    station.mail("question", "answer");
    const pushes = Promise.all([client.sync(), client.sync()]);
    await time.pass(0.05);
    await emit("change", during);
    assert.deepEqual(
      [await pushes, saved.splice(0), station.isAttached],
      [[true, true], ["question", "answer"], isAttached],
    );
  }
  await client.send("bob", "from a notification");
  await time.pass(1);
  assert.deepEqual([station.received, station.isAttached], [["from a notification"], false]);
  await emit("change", "active");
  const { sessions } = station;
  for (const type of ["wifi", "wifi", "cellular"]) await emit("network", { type, isConnected: true });
  assert.equal(station.sessions, sessions + 2);
  await client.close();
  assert.equal(listeners.size, 0);
});

test("a remount gets the same client, or waits for the closing one, or cleans up after a reload", async (t) => {
  const { station, options, connections } = newPhone(t);
  const first = createClient(options);
  assert.ok(createClient(options) === first && createClient({ ...options, user: "Ada" }) !== first);
  assert.equal(connections.size, 0);
  void first.send("bob", "one");
  void first.close();
  const second = createClient(options);
  await second.send("bob", "two").then(() => second.close());
  for (const one of connections.values())
    one.exec("CREATE TEMP TABLE roamcast_in_use (x); BEGIN; DELETE FROM roamcast");
  const third = createClient(options);
  await third.send("bob", "three").then(() => third.close());
  assert.deepEqual([station.received, options.enrol.mock.callCount()], [["one", "two", "three"], 1]);
});

test("a send whose commit reports failure is queued once, and its key is dropped afterwards", async (t) => {
  const { station, options, connections } = newPhone(t);
  const client = createClient(options);
  await client.send("bob", "one").then(() => client.flush());
  const [connection] = [...connections.values()] as [sqlite.Database];
  const all = connection.all.bind(connection);
  const faulty = t.mock.method(connection, "all", (sql: string, values: never) => {
    const rows = all(sql, values);
    if (sql !== "COMMIT") return rows;
    faulty.mock.restore();
    throw new Error("disk I/O error");
  });
  await client.send("bob", "two").then(() => client.flush());
  assert.deepEqual([station.received, station.sessions], [["one", "two"], 2]);
  client.networkChanged(); // which causes the next write
  await client.close();
  assert.deepEqual(all("SELECT name FROM roamcast WHERE name LIKE 'calls/%'"), []);
});

test("a locked or empty keystore costs no state, and a key without a database is replaced", async (t) => {
  const { time, station, folder, options, keys, emit } = newPhone(t);
  station.isSilent = true;
  await createClient(options).send("bob", "kept");
  await Promise.all([createClient(options).close(), time.pass(6)]);
  const [[name, key] = ["", ""]] = keys;
  assert.ok(/^[\w.-]+$/.test(name) && !folder.content().includes(key));
  const client = createClient(options);
  const read = t.mock.method(options.keystore, "getItemAsync", () => Promise.reject(new Error("locked")));
  await assert.rejects(client.sync(), { code: "platform", message: /locked/ });
  read.mock.restore();
  keys.clear();
  await assert.rejects(client.sync(), { code: "bad-credential", message: /sign out/ });
  keys.set(name, key);
  station.isSilent = false;
  await emit("change", "active");
  assert.deepEqual([station.received, options.enrol.mock.callCount()], [["kept"], 1]);
  await client.signOut();
  keys.set(name, "from before a reinstall");
  await createClient(options).receipts();
  await createClient(options).close();
  assert.equal(options.enrol.mock.callCount(), 2);
});

test("erasure leaves nothing in the files or the keystore, also of a state that was not adopted yet", async (t) => {
  const { folder, options, keys } = newPhone(t);
  const agent = await open(CREDENTIAL, { database: options.openDatabase("old.db"), suspended: true });
  await agent.send("bob", "private ".repeat(2000)).then(() => agent.close());
  assert.match(folder.content(), /private/);
  await createClient({ ...options, adopt: { host: "ada", credential: CREDENTIAL, database: "old.db" } }).signOut({
    discard: true,
  });
  assert.ok(!/private|secret/.test(folder.content()) && !keys.size);
});

test("in Node a client adopts a file, and erases it even if it is damaged", async (t) => {
  const { path, files, content } = newFolder(t);
  const state = `${path}/old`;
  const agent = await node.open(CREDENTIAL, { state, suspended: true });
  await agent.send("bob", "private").then(() => agent.close());
  const httpAgent = { addRequest() {} } as never; // which never connects
  const options = { ...OPTIONS, directory: path, httpAgent, adopt: { host: "ada", credential: CREDENTIAL, state } };
  assert.equal((await node.createClient(options).receipts()).length, 1);
  await node.createClient(options).signOut({ discard: true });
  assert.doesNotMatch(content(), /private|secret/);
  for (const file of files()) if (file !== state) writeFileSync(file, "private, and damaged");
  await node.createClient(options).signOut();
  assert.doesNotMatch(content(), /private/);
});

test("a sign-out erases a damaged former state, but not a file that is no state", async (t) => {
  const { path, content } = newFolder(t);
  const state = `${path}/old`;
  const agent = await node.open(CREDENTIAL, { state, suspended: true });
  await agent.send("bob", "private").then(() => agent.close());
  writeFileSync(state, readFileSync(state).fill(0xff, 24, 28));
  const httpAgent = { addRequest() {} } as never; // which never connects
  const options = { ...OPTIONS, directory: path, httpAgent, adopt: { host: "ada", credential: CREDENTIAL, state } };
  await assert.rejects(node.createClient(options).receipts(), /damaged/);
  await node.createClient(options).signOut();
  assert.doesNotMatch(content(), /private/);
  assert.deepEqual(await node.createClient(options).receipts(), []);
  await node.createClient(options).signOut({ timeout: 0 });

  writeFileSync(state, "a letter");
  await node.createClient(options).signOut();
  assert.equal(readFileSync(state, "utf8"), "a letter");
});

function Page({ client }: { client: browser.Client }) {
  useEvents(client, () => {});
  return useStatus(client).state;
}

test("a server can render the hooks, and a platform without locks says what is missing", async () => {
  const client = browser.createClient(OPTIONS);
  assert.equal(renderToString(createElement(Page, { client })), "starting");
  await assert.rejects(client.send("bob", "x"), { code: "platform", message: /HTTPS/ });
});

test("wrong options are named at once", () => {
  for (const wrong of [{ user: "" }, { user: 7 }, { enrol: "/enrol" }, { adopt: {} }, { pingIdle: 0 }])
    assert.throws(() => browser.createClient({ ...OPTIONS, ...wrong } as never), new RegExp(Object.keys(wrong).join()));
  assert.throws(() => createClient(OPTIONS as never), /openDatabase/);
  assert.throws(() => browser.createAuth({ ...OPTIONS, revoke: "/logout" } as never), /revoke/);
  assert.throws(() => node.createClient(OPTIONS as never), /directory/);
});
