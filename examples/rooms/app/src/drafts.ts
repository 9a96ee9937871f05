/** The text in each field. It outlasts a change of screen and a reload of its tab, and ends with the login. */

import { auth } from "./auth";
import { addNotice } from "./notices";

const PREFIX = "draft/";
const OF_A_ROOM = /^draft\/[^/]+\/./;
const LOCK = "drafts";
const drafts = new Map<string, Draft>();
let release: (() => void) | null = null;
let hasAgreed = false;

/** A line that is not saved on the device yet. */
interface Line {
  text: string;
  /** False once the user has edited it away. */
  isInField: boolean;
  error?: Error;
}

export class Draft {
  /** The same object until something changes. */
  state = { text: "", error: "", isSending: false };
  /** The field starts with the lines that are not saved on the device yet. The user may have typed on behind them. */
  private sending: Line[] = [];
  /** The rest of the field, which `submit` would send. */
  typed: string;
  private readonly listeners = new Set<() => void>();

  constructor(private readonly key: string) {
    this.typed = this.state.text = sessionStorage.getItem(key) ?? "";
  }

  readonly subscribe = (changed: () => void) => {
    this.listeners.add(changed);
    return () => void this.listeners.delete(changed);
  };

  edit(text: string) {
    if (!text.startsWith(this.head)) for (const line of this.sending) line.isInField = false;
    this.typed = text.slice(this.head.length);
    this.update(this.state.error);
  }

  /** Send what is new in the field, and take it out once `send` has resolved. */
  async submit(send: (text: string) => Promise<unknown>) {
    const line: Line = { text: this.typed, isInField: true };
    if (!line.text.trim()) return;
    this.sending.push(line);
    this.typed = "";
    this.update("");
    try {
      await send(line.text.trim());
      this.sending = this.sending.filter((other) => other !== line);
    } catch (failure) {
      line.error = failure as Error;
    }
    // A failed line waits for the sends behind it, so that all return in the order of typing.
    const failed = this.sending.splice(this.sending.findLastIndex(({ error }) => !error) + 1);
    if (failed.length) this.typed = [...failed.map(({ text }) => text), this.typed].join(" ").trim();
    this.update((line.error ?? failed[0]?.error)?.message ?? this.state.error);
  }

  private get head() {
    return this.sending.map(({ text, isInField }) => (isInField ? text : "")).join("");
  }

  private update(error: string) {
    if (drafts.get(this.key) !== this) return; // the user has signed out
    const text = this.head + this.typed;
    this.state = { text, error, isSending: this.head !== "" };
    for (const changed of this.listeners) changed();
    try {
      sessionStorage.removeItem(this.key);
      if (text) sessionStorage.setItem(this.key, text);
    } catch (failure) {
      console.warn("The draft will not survive a reload:", failure); // the storage is full
    }
    announce();
  }
}

/** Return the draft for a room. Without a room, it is that of the field in which the user names one. */
export function draftOf(login: string, room = "") {
  const key = `${PREFIX}${login}/${room}`;
  const draft = drafts.get(key) ?? new Draft(key);
  drafts.set(key, draft);
  return draft;
}

/** Return whether the field of a room has text in any tab. */
export async function hasDrafts() {
  const { held = [] } = (await navigator.locks?.query()) ?? {};
  return held.some(({ name }) => name === LOCK);
}

/** Sign out after the user has agreed to lose the drafts. */
export async function signOutAndDiscardDrafts() {
  hasAgreed = true;
  try {
    await auth.signOut();
  } finally {
    hasAgreed = false;
  }
}

/** Hold a shared lock while a room has a draft in this tab. Other tabs can see a lock, and it ends with its tab. */
function announce() {
  if (!Object.keys(sessionStorage).some((key) => OF_A_ROOM.test(key))) {
    release?.();
    release = null;
  } else if (!release) {
    const released = new Promise<void>((resolve) => (release = resolve));
    navigator.locks?.request(LOCK, { mode: "shared" }, () => released);
  }
}

// Each tab has its own sessionStorage, which `erase` in another tab cannot reach.
auth.onStatus(({ state, login, dataKey }) => {
  if (state === "starting") return;
  let isLost = false;
  for (const key of [...drafts.keys(), ...Object.keys(sessionStorage)]) {
    if (!key.startsWith(PREFIX) || (login && key.startsWith(`${PREFIX}${dataKey}/`))) continue;
    if (OF_A_ROOM.test(key) && (drafts.get(key)?.state.text || sessionStorage.getItem(key))) isLost = true;
    drafts.delete(key);
    sessionStorage.removeItem(key);
  }
  if (isLost && !login && !hasAgreed)
    addNotice("Text that you had typed but not sent was deleted when you were signed out.");
  announce();
});
