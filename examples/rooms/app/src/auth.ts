import { createAuth } from "roamcast/browser";
import { contentOf, post } from "./api";
import { erase } from "./store";

/** What the login service returns for a sign-in. */
export interface Login {
  id: string;
  user: string;
  name: string;
  token: string;
}

/** A login with the key of its data, which stays the same when the user signs in again after an expired session. */
export type SignedIn = Login & { dataKey: string };

export const auth = createAuth<Login>({
  enrol: ({ publicKey, signal }, { token }) => post("enrol", { public_key: publicKey }, { token, signal }),
  erase: (login) => Promise.all([erase(login.id), closeNotifications()]),
  revoke: (id, { signal }) => post("sign-out", { id }, { signal }),
  checkRevoked: (id, { signal }) => checkLogin(id, signal),
});

/** Return why the backend has ended a login, or null if it has not. `discard` is true if the account was deleted. */
export function checkLogin(id: string, signal?: AbortSignal) {
  return contentOf<{ reason: string; discard: boolean } | null>(post("check", { id }, { signal }));
}

async function closeNotifications() {
  const registration = await navigator.serviceWorker?.getRegistration();
  for (const notification of (await registration?.getNotifications?.()) ?? []) notification.close();
}
