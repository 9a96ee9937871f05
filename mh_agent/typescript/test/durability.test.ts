/** A commit resolves only when it would survive a power failure. Killing a process cannot show that. */

import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { after, type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import sqlite from "node-sqlite3-wasm";
import type { Store } from "../src/agent/platform.js";
import { FencedStore } from "../src/client/fenced-store.js";
import { FileStore } from "../src/platform/file-store.js";
import { IndexedDbStore } from "../src/platform/indexeddb-store.js";
import { SqliteStore } from "../src/platform/sqlite-store.js";

const root = fs.mkdtempSync(`${tmpdir()}/durability`);
after(() => fs.rmSync(root, { recursive: true }));

/** A folder that a power failure reduces to the names at its last sync, and each file to its content at its own. */
class Disk {
  readonly folder = fs.mkdtempSync(`${root}/`);
  private names = new Map<string, number>();
  private readonly contents = new Map<number, Buffer>();

  constructor(private readonly t: TestContext) {}

  sync(descriptor: number): void {
    const synced = fs.fstatSync(descriptor);
    const files = fs.readdirSync(this.folder, { withFileTypes: true }).filter((one) => one.isFile());
    const inodes = new Map(files.map(({ name }) => [name, fs.statSync(`${this.folder}/${name}`).ino]));
    if (synced.ino === fs.statSync(this.folder).ino) this.names = inodes;
    for (const [name, inode] of inodes) {
      if (inode !== synced.ino) continue;
      const pin = fs.openSync(`${this.folder}/${name}`, "r"); // so that no later file reuses the inode
      this.t.after(() => fs.closeSync(pin));
      this.contents.set(inode, fs.readFileSync(pin));
    }
  }

  /** Return a new folder with what a power failure would leave now. */
  survivor(): string {
    const copy = fs.mkdtempSync(`${root}/`);
    for (const [name, inode] of this.names) fs.writeFileSync(`${copy}/${name}`, this.contents.get(inode) ?? "");
    return copy;
  }
}

/** The large record makes a state file compact itself at the next commit. */
async function assertCommitsSurvive(disk: Disk, openIn: (folder: string) => Promise<Store>, t: TestContext) {
  const store = await openIn(disk.folder);
  t.after(() => store.close());
  await store.load();
  for (const size of [1, 2, 1_100_000, 3, 4]) {
    await store.commit(new Map([["record", new Uint8Array(size)]]));
    const next = await openIn(disk.survivor());
    const records = await next.load().finally(() => next.close());
    assert.equal(records.get("record")?.length, size);
  }
}

test("a commit to a file survives a power failure, also when it compacts the file", async (t) => {
  const disk = new Disk(t);
  const handle = await fs.promises.open(root);
  await handle.close();
  for (const method of ["sync", "datasync"]) {
    t.mock.method(Object.getPrototypeOf(handle), method, async function (this: fs.promises.FileHandle) {
      await setImmediate();
      disk.sync(this.fd);
    });
  }
  await assertCommitsSurvive(disk, (folder) => FileStore.open(`${folder}/state`), t);
});

test("a commit to SQLite survives a power failure, although the application had turned syncing off", async (t) => {
  const disk = new Disk(t);
  t.mock.method(fs, "fsyncSync", (descriptor: number) => disk.sync(descriptor));
  const openIn = (folder: string) => {
    const file = new sqlite.Database(`${folder}/state`);
    file.exec("PRAGMA synchronous = EXTRA; CREATE TABLE IF NOT EXISTS app (unused); PRAGMA synchronous = OFF");
    return SqliteStore.open({ getAllAsync: async (sql, values) => file.all(sql, values) });
  };
  await assertCommitsSurvive(disk, openIn, t);
});

/** Node has no IndexedDB, and no browser shows its syncs. This one records the transactions. */
function recordTransactions(t: TestContext) {
  const transactions: { durability?: string; isComplete: boolean }[] = [];
  const succeeding = (result?: unknown) => {
    const request = { result, onsuccess() {} };
    queueMicrotask(() => request.onsuccess());
    return request;
  };
  const database = {
    close() {},
    transaction(_names: unknown, _mode: string, options?: IDBTransactionOptions) {
      const requests = Object.fromEntries(["get", "add", "put", "delete"].map((name) => [name, () => succeeding()]));
      const transaction = { ...options, isComplete: false, objectStore: () => requests, commit() {}, oncomplete() {} };
      void setImmediate().then(() => {
        transaction.isComplete = true;
        transaction.oncomplete();
      });
      transactions.push(transaction);
      return transaction;
    },
  };
  const locks = { request: async (name: string, _: unknown, granted: (lock: object) => unknown) => granted({ name }) };
  const globals = { indexedDB: { open: () => succeeding(database) }, navigator: { locks } };
  for (const [name, value] of Object.entries(globals)) {
    const before = Object.getOwnPropertyDescriptor(globalThis, name) ?? { value: undefined };
    Object.defineProperty(globalThis, name, { value, configurable: true });
    t.after(() => Object.defineProperty(globalThis, name, before));
  }
  return transactions;
}

for (const [owner, open] of Object.entries({
  "an agent": () => IndexedDbStore.open("state", {}),
  "a client": () => FencedStore.open("state", new AbortController().signal),
})) {
  test(`a commit to IndexedDB by ${owner} is one strict transaction, and waits until that is complete`, async (t) => {
    const transactions = recordTransactions(t);
    const store = await open();
    const earlier = transactions.length;
    await store.commit(new Map(["a", "b"].map((name) => [name, new Uint8Array(1)])));
    const made = transactions.slice(earlier).map(({ durability, isComplete }) => ({ durability, isComplete }));
    await store.close();
    assert.deepEqual(made, [{ durability: "strict", isComplete: true }]);
  });
}
