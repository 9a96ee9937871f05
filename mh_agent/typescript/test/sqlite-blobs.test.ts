import assert from "node:assert/strict";
import { test } from "node:test";
import sqlite from "node-sqlite3-wasm";
import { SqliteStore } from "../src/platform/sqlite-store.js";

test("records are read whole from a driver that reuses its memory, as expo-sqlite does on the web", async (t) => {
  const file = new sqlite.Database();
  t.after(() => file.close());
  const memory = new Uint8Array(64);
  const overwriting = (row: Record<string, unknown>) => {
    if (!(row.value instanceof Uint8Array)) return row;
    memory.set(row.value);
    return { ...row, value: memory.subarray(0, row.value.length) };
  };
  const store = await SqliteStore.open({ getAllAsync: async (sql, values) => file.all(sql, values).map(overwriting) });
  const records = new Map([
    ["first", Uint8Array.of(0, 171, 255)],
    ["second", Uint8Array.of(1, 2)],
  ]);
  await store.commit(records);
  assert.deepEqual(await store.load(), records);
});
