import assert from "node:assert/strict";
import { createHook } from "node:async_hooks";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, promises, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import sqlite from "node-sqlite3-wasm";
import { open as openInNode } from "../src/node.js";
import { FileStore } from "../src/platform/file-store.js";
import { type Agent, type AgentOptions, type Database, open } from "../src/react-native.js";
import { filled } from "./recording.js";
import { CREDENTIAL } from "./scripted.js";

const folder = mkdtempSync(`${tmpdir()}/${"long".repeat(30)}`);
after(() => rmSync(folder, { recursive: true }));

async function namesIn(path: string): Promise<string[]> {
  const store = await FileStore.open(path);
  try {
    return [...(await store.load()).keys()];
  } finally {
    await store.close();
  }
}

test("a torn last block is discarded, and damage to a committed one is reported", async () => {
  const path = `${folder}/torn`;
  const store = await FileStore.open(path);
  await store.load();
  const versions = [];
  for (const name of ["a", "b", "c"]) {
    await store.commit(new Map([[name, filled(3, 1)]]));
    versions.push(readFileSync(path));
  }
  await store.close();
  const [, before = Buffer.alloc(0), whole = before] = versions;
  const start = whole.findIndex((byte, at) => byte !== before[at]);
  const end = whole.lastIndexOf(Buffer.from(filled(3, 1))) + 3;
  for (let size = start; size < end; size += 2) {
    for (const rest of [Buffer.alloc(0), Buffer.alloc(50), before.subarray(size)]) {
      writeFileSync(path, Buffer.concat([whole.subarray(0, size), rest]));
      assert.deepEqual(await namesIn(path), ["a", "b"]);
    }
  }
  writeFileSync(path, Buffer.concat([before, whole.subarray(before.length, end)])); // only its end was written
  assert.deepEqual(await namesIn(path), ["a", "b"]);
  for (let at = 0; at < end; at++) {
    writeFileSync(
      path,
      whole.map((byte, index) => (index === at ? byte ^ 1 : byte)),
    );
    await assert.rejects(namesIn(path), { code: "state" }, `byte ${at}`);
  }
});

test("the file does not grow with its history", async () => {
  const path = `${folder}/compacted`;
  const store = await FileStore.open(path);
  await store.load();
  for (let n = 1; n <= 40; n++)
    await store.commit(
      new Map([
        [`${n - 1}`, null],
        [`${n}`, filled(100_000, n)],
      ]),
    );
  await store.close();
  assert.ok(statSync(path).size < 2_000_000);
  assert.deepEqual(await namesIn(path), ["40"]);
});

test("a commit hands only its sync to the thread pool", async (t) => {
  const store = await FileStore.open(`${folder}/requests`);
  t.after(() => store.close());
  await store.load();
  await store.commit(new Map([["a", filled(3, 1)]]));
  let requests = 0;
  const hook = createHook({ init: (_, type) => type.startsWith("FSREQ") && requests++ }).enable();
  for (let n = 0; n < 5; n++) await store.commit(new Map([["a", filled(3, n)]]));
  hook.disable();
  assert.equal(requests, 5);
});

for (const [write, size] of Object.entries({ "an append": 1, "a compaction": 1_100_000 })) {
  test(`${write} fails once the folder was deleted, and leaves the next user's state alone`, async (t) => {
    const home = `${folder}/deleted-${size}`;
    const signIn = async (user: string) => {
      mkdirSync(home);
      const store = await FileStore.open(`${home}/state`);
      await store.load();
      await store.commit(new Map([[user, filled(1, 1)]]));
      return store;
    };
    const store = await signIn("ada");
    t.after(() => store.close());
    await store.commit(new Map([["a", filled(size, 1)]]));
    rmSync(home, { recursive: true });
    await assert.rejects(store.commit(new Map([["a", null]])), /while in use/);
    await (await signIn("eve")).close();
    await assert.rejects(store.commit(new Map([["a", null]])), /while in use/);
    assert.deepEqual(await namesIn(`${home}/state`), ["eve"]);
  });
}

test("the lock excludes others until its process is killed, and then admits at most one", async (t) => {
  const path = `${folder}/locked`;
  const script = `import { FileStore } from "./dist/platform/file-store.js";
    await FileStore.open(process.argv[1]); console.log("locked"); process.stdin.resume();`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", script, path], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  t.after(() => child.kill());
  await once(child.stdout, "data");
  await assert.rejects(FileStore.open(path), { code: "state-in-use" });
  child.kill("SIGKILL");
  await once(child, "exit");
  const results = await Promise.allSettled(Array.from({ length: 4 }, () => FileStore.open(path)));
  const owners = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  assert.ok(owners.length <= 1);
  await owners[0]?.close();
  assert.deepEqual(await namesIn(path), []);
});

test("on macOS the lock is that of open(2), and a system that ignores it is refused", async (t) => {
  const path = `${folder}/bsd`;
  const { platform } = process;
  Object.defineProperty(process, "platform", { value: "darwin" });
  t.after(() => {
    Object.defineProperty(process, "platform", { value: platform });
    t.mock.restoreAll();
    syncBuiltinESMExports();
  });
  if (platform === "linux") await assert.rejects(FileStore.open(path), { code: "platform" });

  const realOpen = promises.open;
  let owner: promises.FileHandle | undefined;
  t.mock.method(promises, "open", async (file: string, flags: string | number, mode: number) => {
    if (typeof flags !== "number" || !(flags & 0x20)) return realOpen(file, flags, mode);
    if (owner && owner.fd !== -1) throw Object.assign(new Error("locked"), { code: "EAGAIN" });
    owner = await realOpen(file, flags, mode);
    return owner;
  });
  syncBuiltinESMExports();
  const first = await FileStore.open(path);
  await assert.rejects(FileStore.open(path), { code: "state-in-use" });
  await first.close();
  assert.deepEqual(await namesIn(path), []);
});

for (const shape of ["expo-sqlite", "op-sqlite"]) {
  test(`SQLite keeps the outbox, and rolls a failed write back, behind the method of ${shape}`, async (t) => {
    const file = new sqlite.Database(`${folder}/${shape}`);
    t.after(() => file.close());
    let isFull = false;
    const all = async (sql: string, values: (string | Uint8Array | ArrayBuffer)[]) => {
      if (isFull && String(values[0]).startsWith("outbox/")) throw new Error("disk full");
      return file.all(
        sql,
        values.map((value) => (typeof value === "string" ? value : new Uint8Array(value))),
      );
    };
    const database: Database =
      shape === "expo-sqlite"
        ? { getAllAsync: all }
        : { execute: async (sql, values) => ({ rows: await all(sql, values) }) };
    const options = { database, suspended: true };
    const agent = await open(CREDENTIAL, options);
    // expo-sqlite returns a new object for the same connection whenever a database is opened again.
    for (const again of [database, { ...database }])
      await assert.rejects(open(CREDENTIAL, { ...options, database: again }), { code: "state-in-use" });
    const { key } = await agent.send("bob", "kept", { idempotencyKey: "a\0雪" });
    isFull = true;
    await assert.rejects(agent.send("bob", "not kept", { idempotencyKey: "a" }), { code: "state-write" });
    await agent.close();
    isFull = false;
    const next = await open(CREDENTIAL, options);
    assert.deepEqual(
      next.receipts().map((receipt) => receipt.key),
      [key],
    );
    assert.deepEqual((await next.broadcast("x", { idempotencyKey: "a\0雪" })).key, key);
    assert.equal((await next.broadcast("x", { idempotencyKey: "a" })).number, 2);
    await next.close();
  });
}

for (const kind of ["SQLite", "a file"]) {
  test(`a remount waits for the agent that is giving up ${kind}`, async (t) => {
    const file = new sqlite.Database(`${folder}/remount.db`);
    t.after(() => file.close());
    const database: Database = { getAllAsync: async (sql, values) => file.all(sql, values) };
    const mount = (options: AgentOptions = {}): Promise<Agent> =>
      kind === "SQLite"
        ? open(CREDENTIAL, { database, suspended: true, ...options })
        : openInNode(CREDENTIAL, { state: `${folder}/remount`, suspended: true, ...options });
    const first = await mount();
    void first.send("bob", "last words", { idempotencyKey: "k" });
    void first.close();
    const second = await mount();
    assert.equal((await second.send("bob", "x", { idempotencyKey: "k" })).repeated, true);
    await second.close();

    // StrictMode runs the cleanup and the effect again while the first call is still opening.
    const controller = new AbortController();
    const aborted = assert.rejects(mount({ signal: controller.signal }), { name: "AbortError" });
    controller.abort();
    const closed = mount().then((agent) => agent.close());
    const last = await mount();
    await Promise.all([aborted, closed]);
    await last.close();

    last.resume();
    last.networkChanged();
    await last.suspend();
    await assert.rejects(last.drain()[Symbol.asyncIterator]().next(), { code: "closed" });
  });
}

test("without getRandomValues the error names the polyfill", async (t) => {
  t.mock.getter(globalThis, "crypto", () => undefined);
  await assert.rejects(
    open(CREDENTIAL, { database: { getAllAsync: async () => [] } }),
    /react-native-get-random-values/,
  );
});
