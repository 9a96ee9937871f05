/** The state in a SQLite database that the application has opened for it. */

import { hexToBytes } from "@noble/ciphers/utils.js";
import type { Store } from "../agent/platform.js";
import type { Changes, Records } from "../core/state.js";
import { messageOf, RoamcastError } from "../errors.js";

/** The method of expo-sqlite's `SQLiteDatabase`, or of op-sqlite's `DB`, that runs one statement. */
export type Database =
  | { getAllAsync(sql: string, parameters: (string | Uint8Array)[]): Promise<unknown[]> }
  | { execute(sql: string, parameters: (string | ArrayBuffer)[]): Promise<{ rows: unknown[] }> };

export class SqliteStore implements Store {
  static async open(database: Database): Promise<SqliteStore> {
    const explain = (error: unknown) =>
      /locked|busy|already exists/i.test(messageOf(error))
        ? new RoamcastError("state-in-use", "another agent uses this database; close it first")
        : error;
    const store = new SqliteStore(database);
    // SQLite's lock does not exclude an agent on the same connection, and expo-sqlite shares one among its objects.
    // A temporary table belongs to the connection.
    await store.run("CREATE TEMP TABLE roamcast_in_use (unused)").catch((error) => Promise.reject(explain(error)));
    try {
      for (const pragma of ["synchronous = EXTRA", "fullfsync = ON", "locking_mode = EXCLUSIVE"])
        await store.run(`PRAGMA ${pragma}`);
      // In this locking mode the connection keeps the transaction's lock.
      await store.transact(() =>
        store.run("CREATE TABLE IF NOT EXISTS roamcast (name TEXT PRIMARY KEY, value BLOB NOT NULL)"),
      );
    } catch (error) {
      await store.close().catch(() => {});
      throw explain(error);
    }
    return store;
  }

  private constructor(private readonly database: Database) {}

  async load(): Promise<Records> {
    const rows = (await this.run("SELECT name, value FROM roamcast")) as { name: string; value: ArrayBuffer }[];
    const isShared = rows.some(({ value }) => ArrayBuffer.isView(value) && value.byteLength < value.buffer.byteLength);
    if (!isShared) return new Map(rows.map(({ name, value }) => [name, new Uint8Array(value)]));
    // On the web, expo-sqlite 57 returns views of SQLite's memory, which later rows have overwritten. Text is copied.
    const texts = (await this.run("SELECT name, hex(value) AS hex FROM roamcast")) as { name: string; hex: string }[];
    return new Map(texts.map(({ name, hex }) => [name, hexToBytes(hex)]));
  }

  commit(changes: Changes): Promise<void> {
    return this.transact(async () => {
      for (const [name, value] of changes) {
        if (value) await this.run("INSERT OR REPLACE INTO roamcast VALUES (?, ?)", name, value);
        else await this.run("DELETE FROM roamcast WHERE name = ?", name);
      }
    });
  }

  async close(): Promise<void> {
    try {
      await this.run("PRAGMA locking_mode = NORMAL");
      await this.run("SELECT count(*) FROM sqlite_master"); // the next access releases the lock
    } finally {
      await this.run("DROP TABLE temp.roamcast_in_use");
    }
  }

  private async transact(work: () => Promise<unknown>): Promise<void> {
    await this.run("BEGIN EXCLUSIVE");
    try {
      await work();
      await this.run("COMMIT");
    } catch (error) {
      await this.run("ROLLBACK").catch(() => {}); // SQLite may have rolled back by itself
      throw error;
    }
  }

  private async run(sql: string, ...parameters: (string | Uint8Array)[]): Promise<unknown[]> {
    const { database } = this;
    if ("getAllAsync" in database) return database.getAllAsync(sql, parameters);
    return (
      await database.execute(
        sql,
        parameters.map((one) => (typeof one === "string" ? one : one.slice().buffer)),
      )
    ).rows;
  }
}
