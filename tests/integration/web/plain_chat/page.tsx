/** The page around the chat, and the globals that the tests use. */

import { openDB } from "idb";
import { StrictMode, useState } from "react";
import { createRoot } from "react-dom/client";
import * as roamcast from "roamcast/browser";
import { useObserver, useReceipt } from "roamcast/react";
import { ChatView } from "./ChatView";
import { openChat } from "./chat";
import { upgradedClient } from "./upgrade";

const main = createRoot(document.querySelector("main")!);
const aside = createRoot(document.querySelector("aside")!);

function Observer({ client, sent }: { client: roamcast.Client; sent?: roamcast.MessageKey }) {
  const [texts, setTexts] = useState<string[]>([]);
  useObserver(client, (event) => event.type === "message" && setTexts((all) => [...all, event.text]));
  return <output title={useReceipt(client, sent && [...sent])?.state}>{texts.join()}</output>;
}

function signIn(user: string) {
  document.cookie = `user=${user}`;
  const { client } = openChat(user);
  const endSession = () => {
    document.cookie = "user=";
    main.render(null);
  };
  const follow = (sent?: roamcast.MessageKey) =>
    aside.render(<StrictMode key={user}>{[1, 2].map((n) => <Observer key={n} client={client} sent={sent} />)}</StrictMode>);
  follow();
  main.render(<StrictMode><ChatView key={user} user={user} onSignOut={endSession} /></StrictMode>);
  Object.assign(window, { client, follow });
}

/** Return everything in the origin's IndexedDB as text. */
async function stored() {
  const values = [];
  for (const { name } of await indexedDB.databases()) {
    const database = await openDB(name!);
    for (const store of database.objectStoreNames) values.push(...(await database.getAll(store)));
    database.close();
  }
  return values.map((one) => (one instanceof Uint8Array ? new TextDecoder().decode(one) : JSON.stringify(one))).join();
}

Object.assign(window, { roamcast, openChat, signIn, stored, upgradedClient, unmount: () => main.render(null), alert: reportError });
