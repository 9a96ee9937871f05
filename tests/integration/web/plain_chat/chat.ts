import { type IDBPObjectStore, openDB } from "idb";
import { type ClientMessage, createClient, type EventHandler } from "roamcast/browser";

export function openChat(user: string) {
  const post = { method: "POST", headers: { "Content-Type": "application/json" } };
  const client = createClient({ user, enrol: (request) => fetch("/enrol", { ...post, body: JSON.stringify(request) }) });
  async function transact<T>(work: (store: IDBPObjectStore<unknown, ["log"], "log", "readwrite">) => Promise<T>) {
    const db = await openDB(`chat-${user}`, 1, { // in order of arrival, and each key once
      upgrade: (db) => db.createObjectStore("log", { autoIncrement: true }).createIndex("key", "key", { unique: true }),
    });
    const transaction = db.transaction("log", "readwrite", { durability: "strict" });
    const result = work(transaction.store);
    transaction.commit(); // at once, or a tab that is frozen now would block the others
    return (await Promise.all([result, transaction.done]).finally(() => db.close()))[0];
  }
  const save: EventHandler = (event, { signal }) => event.type === "message" &&
    transact(async (log) => signal.aborted || log.add(event))
      .catch((error) => { if (error.name !== "ConstraintError") throw error; }); // it was saved before
  const load = () => transact<ClientMessage[]>((log) => log.getAll());
  return { client, save, load, erase: () => transact((log) => log.clear()) };
}
