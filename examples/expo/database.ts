/** The app's own database: who is signed in, and the messages. The client keeps its state in another. */

import { openDatabaseAsync } from "expo-sqlite";

const opened = openDatabaseAsync("app.db").then(async (database) => {
  await database.execAsync(`
    PRAGMA synchronous = EXTRA;
    PRAGMA fullfsync = ON;
    PRAGMA secure_delete = ON;
    CREATE TABLE IF NOT EXISTS session (user TEXT PRIMARY KEY);
    CREATE TABLE IF NOT EXISTS messages (
      id INTEGER PRIMARY KEY, user TEXT, key TEXT, sender TEXT, text TEXT, unsent INTEGER, UNIQUE (user, key)
    );`);
  return database;
});

/** Run one statement, and return its rows. */
export async function sql<Row>(statement: string, ...values: string[]): Promise<Row[]> {
  return (await opened).getAllAsync<Row>(statement, values);
}
