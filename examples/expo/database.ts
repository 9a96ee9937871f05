/** The app's own database of messages. The login and the client's state are in others. */

import { deleteDatabaseAsync, openDatabaseAsync } from "expo-sqlite";
import { Platform } from "react-native";

const opened = openDatabaseAsync("app.db").then(async (database) => {
  await database.execAsync(`
    PRAGMA synchronous = EXTRA;
    PRAGMA fullfsync = ON;
    PRAGMA secure_delete = ON;
    CREATE TABLE IF NOT EXISTS messages (
      id INTEGER PRIMARY KEY, user TEXT, key TEXT, sender TEXT, text TEXT, unsent INTEGER, UNIQUE (user, key)
    );`);
  return database;
});

/** Run one statement, and return its rows. */
export async function sql<Row>(statement: string, ...values: string[]): Promise<Row[]> {
  return (await opened).getAllAsync<Row>(statement, values);
}

const clientDatabases = new Set<string>();

export async function openClientDatabase(name: string) {
  await opened; // on the web, expo-sqlite fails if two databases are the first to be opened
  if (name !== "roamcast-auth.db") clientDatabases.add(name);
  return openDatabaseAsync(name);
}

export async function eraseUser(user: string) {
  await sql("DELETE FROM messages WHERE user = ?", user);
  // On the web, expo-sqlite has room for only six files. The emptied database of a user who has left would keep one.
  if (Platform.OS === "web") for (const name of clientDatabases) await deleteDatabaseAsync(name);
  clientDatabases.clear();
}
