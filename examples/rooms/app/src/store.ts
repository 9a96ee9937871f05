/** The device's copy of its rooms and lines, in IndexedDB. Each key starts with the `dataKey` of a login. */

import { type IDBPObjectStore, openDB } from "idb";
import type { ClientEvent } from "roamcast/browser";

export interface Line {
  id: number;
  /** The id of the line before it. A room's first line has neither that nor an author. */
  previous: number | null;
  author: string | null;
  name: string | null;
  text: string;
  time: number;
  /** The key of the message in which its author has sent it. */
  request: string | null;
  /** Whether it has reached a device of another member. Only its author learns that. */
  delivered?: boolean | null;
}

export interface Refusal {
  request: string;
  reason: string;
}

type Update =
  | { type: "rooms"; rooms: string[] }
  | { type: "lines"; room: string; lines: Line[] }
  | { type: "delivered"; room: string; ids: number[] }
  | { type: "forget"; room: string | null }
  | { type: "account-deleted"; room: string; user: string }
  | ({ type: "refused" } & Refusal);

/** Save a batch of events. A batch can come again, and saving it twice changes nothing. */
export async function save(login: string, events: readonly ClientEvent[], signal: AbortSignal) {
  const updates = events.map(updateOf);
  await write(signal, (store) => updates.flatMap((update) => apply(store, login, update)));
  for (const update of updates) if (update?.type === "account-deleted") await deleteLines(login, update, signal);
  await markDelivered(login, updates, signal);
}

export function erase(login: string) {
  return transact((store) => store.delete(startingWith(login)));
}

/** Return the names of the user's rooms, or null if the backend has not sent them yet. */
export async function loadRooms(login: string): Promise<string[] | null> {
  return (await read((store) => store.get([login, "rooms"]))) ?? null;
}

/**
 * Return a room's lines from the id `from` on, and up to `count` before those, oldest first. They stop at any gap in
 * the device's copy.
 */
export async function loadLines(login: string, room: string, count: number, from = Infinity): Promise<Line[]> {
  const [start, middle, end] = [-Infinity, -from, []].map((id) => [login, "line", room, id]);
  const parts: Line[][] = await read((store) =>
    Promise.all([
      from < Infinity ? store.getAll(IDBKeyRange.bound(start, middle)) : [],
      count ? store.getAll(IDBKeyRange.bound(middle, end, true), count) : [],
    ]),
  );
  const newest = parts.flat();
  const last = newest.findIndex(({ previous }, at) => (previous ?? Infinity) > (newest[at + 1]?.id ?? 0));
  return newest.slice(0, last + 1).reverse();
}

export function loadRefusals(login: string): Promise<Refusal[]> {
  return read((store) => store.getAll(startingWith(login, "refusal")));
}

export function deleteRefusal(login: string, request: string) {
  return transact((store) => store.delete([login, "refusal", request]));
}

/** Return what an event means for the device's copy. This must not throw, or the event would come again for ever. */
export function updateOf(event: ClientEvent): Update | null {
  // Messages may be missing, so the rooms load their lines again.
  if (event.type === "discontinuity" || event.type === "state-lost") return { type: "forget", room: null };
  try {
    return event.type === "message" && event.sender === "backend" ? JSON.parse(event.text) : null;
  } catch {
    return null;
  }
}

type Store = IDBPObjectStore<unknown, ["records"], "records", "readwrite">;

function apply(store: Store, login: string, update: Update | null): Promise<unknown>[] {
  switch (update?.type) {
    case "rooms":
      return [store.put(update.rooms, [login, "rooms"])];
    case "lines": // the negative id puts the newest line first
      return update.lines.map((line) => store.put(line, [login, "line", update.room, -line.id]));
    case "forget":
      return [
        store.delete(update.room === null ? startingWith(login, "line") : startingWith(login, "line", update.room)),
      ];
    case "refused":
      return [store.put(update, [login, "refusal", update.request])];
    default:
      return [];
  }
}

/** Delete a user's lines in a room, and link up the others, so that the copy has no gap where those were. */
async function deleteLines(login: string, { room, user }: { room: string; user: string }, signal: AbortSignal) {
  const newest: Line[] = await read((store) => store.getAll(startingWith(login, "line", room)));
  await write(signal, (store) => {
    const before = new Map<number | null, number | null>(); // for each deleted line, the last remaining one before it
    return newest.reverse().map((line) => {
      const key = [login, "line", room, -line.id];
      const previous = before.get(line.previous) ?? line.previous;
      if (line.author !== user) return previous === line.previous ? null : store.put({ ...line, previous }, key);
      before.set(line.id, previous);
      return store.delete(key);
    });
  });
}

/** Give lines their second tick. A line that the copy lacks has its tick when it comes as history. */
async function markDelivered(login: string, updates: (Update | null)[], signal: AbortSignal) {
  const keys = updates.flatMap((update) =>
    update?.type === "delivered" ? update.ids.map((id) => [login, "line", update.room, -id]) : [],
  );
  if (!keys.length) return;
  const lines: (Line | undefined)[] = await read((store) => Promise.all(keys.map((key) => store.get(key))));
  await write(signal, (store) => lines.map((line, at) => line && store.put({ ...line, delivered: true }, keys[at])));
}

function startingWith(...prefix: string[]) {
  return IDBKeyRange.bound(prefix, [...prefix, []]);
}

function read<T>(work: (store: Store) => Promise<T>) {
  return transact(work, "readonly");
}

function write(signal: AbortSignal, work: (store: Store) => unknown[]) {
  return transact((store) => {
    signal.throwIfAborted(); // the user has signed out, or another tab has taken over
    return Promise.all(work(store));
  });
}

/** Each transaction has a connection of its own, because a browser can close one at any time. */
async function transact<T>(work: (store: Store) => Promise<T>, mode: "readonly" | "readwrite" = "readwrite") {
  const database = await openDB("rooms", 1, { upgrade: (created) => created.createObjectStore("records") });
  try {
    const transaction = database.transaction("records", mode, { durability: "strict" });
    const result = work(transaction.store as Store);
    transaction.commit(); // at once, or a tab that is frozen now would block the others
    await Promise.all([result, transaction.done]);
    return await result;
  } finally {
    database.close();
  }
}
