/// <reference lib="webworker" />
/** The service worker. It loads the app without a network, and saves the waiting lines when a push arrives. */

import { auth } from "./auth";
import { save } from "./store";

declare const self: ServiceWorkerGlobalScope;

self.addEventListener("fetch", (event) => {
  const cached = async () => (await caches.match(event.request)) ?? Response.error();
  if (event.request.method === "GET") event.respondWith(fetch(event.request).catch(cached));
});
self.addEventListener("push", (event) => event.waitUntil(notify()));

async function notify() {
  const { login, client } = await auth.load();
  if (!login) return;
  const stopSaving = client.onBatch((events, { signal }) => save(login.id, events, signal));
  await client.sync().finally(stopSaving);
  await self.registration.showNotification("Rooms", { body: "You have new messages.", tag: "new" });
}
