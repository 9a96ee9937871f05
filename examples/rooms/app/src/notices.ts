/** What the sign-in screen says about the last sign-out. None of it is saved, so whoever opens the app next sees none. */

import { useSyncExternalStore } from "react";
import { auth, type Login } from "./auth";

const changes = new EventTarget();
let notices: { login: Login | null; texts: readonly string[] } = { login: null, texts: [] };

/** Add a notice. One about a given login is dropped if somebody has signed in since. */
export function addNotice(text: string, about = notices.login) {
  if (about?.id === notices.login?.id) set({ ...notices, texts: [...notices.texts, text] });
}

/** Return the last login that this page has shown, and the notices about it. */
export function useNotices() {
  return useSyncExternalStore(subscribe, () => notices);
}

function set(value: typeof notices) {
  notices = value;
  changes.dispatchEvent(new Event("change"));
}

function subscribe(changed: () => void) {
  changes.addEventListener("change", changed);
  return () => changes.removeEventListener("change", changed);
}

auth.onStatus(({ login }) => login && login.id !== notices.login?.id && set({ login, texts: [] }));
