import { randomUUID } from "expo-crypto";
import type { Client, ClientEvent } from "roamcast/react-native";
import { sql } from "./database";

export type Line = { key: string; sender: string; text: string };

const INSERT = "INSERT OR IGNORE INTO messages (user, key, sender, text, unsent)";

export function linesOf(client: Client) {
  return sql<Line>("SELECT * FROM messages WHERE user = ? ORDER BY id", client.user);
}

/** An event comes again if the app is killed before the acknowledgement, so the table takes each key once. */
export async function save(client: Client, event: ClientEvent) {
  if (event.type !== "message") return;
  await sql(`${INSERT} VALUES (?, ?, ?, ?, FALSE)`, client.user, event.key.join("/"), event.sender, event.text);
}

export async function addUnsent(client: Client, text: string) {
  await sql(`${INSERT} VALUES (?, ?, 'you', ?, TRUE)`, client.user, randomUUID(), text);
}

/** Call this after `addUnsent`, and at each start. The key makes a repetition harmless. */
export async function sendUnsent(client: Client) {
  for (const line of await sql<Line>("SELECT * FROM messages WHERE user = ? AND unsent ORDER BY id", client.user)) {
    await client.send("office", line.text, { idempotencyKey: line.key });
    await sql("UPDATE messages SET unsent = FALSE WHERE user = ? AND key = ?", client.user, line.key);
  }
}
