/** Who is signed in. Each promise here resolves with that user, or with null. */

import { clientOf } from "./client";
import { deleteClientDatabases, sql } from "./database";

export const userAtStart = sql<{ user: string; leaving: number }>("SELECT * FROM session").then(([session]) =>
  session?.leaving ? signOut(session.user) : (session?.user ?? null),
);

export async function signIn(name: string) {
  const user = name.toLowerCase();
  if (!/^[a-z0-9]{1,40}$/.test(user)) throw new Error("A name has up to 40 letters from a to z and digits.");
  await sql("INSERT INTO session VALUES (?, FALSE)", user);
  return user;
}

/** The mark comes first, so that a start after a kill finishes the sign-out instead of showing the user's messages. */
export async function signOut(user: string) {
  await sql("UPDATE session SET leaving = TRUE");
  await clientOf(user).signOut({ leave: true });
  await deleteClientDatabases();
  await sql("DELETE FROM messages WHERE user = ?", user);
  await sql("DELETE FROM session");
  return null;
}
