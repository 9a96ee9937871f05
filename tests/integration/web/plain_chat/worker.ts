/// <reference lib="webworker" />
import { openChat } from "./chat";

declare const self: ServiceWorkerGlobalScope;

async function notify(user: string) {
  const { client, save, load } = openChat(user);
  const stopSaving = client.onEvent(save);
  await client.sync({ timeout: 20 }).finally(stopSaving); // rejects if the user has signed out
  const last = (await load()).at(-1);
  if (last) await self.registration.showNotification(last.sender, { body: last.text, tag: "chat" });
}

self.addEventListener("push", (event) => event.waitUntil(notify(event.data!.json().user)));
