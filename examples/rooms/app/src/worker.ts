/// <reference lib="webworker" />
/** The service worker. It loads the app without a network, and saves the waiting lines when a push arrives. */

import { auth } from "./auth";
import { save } from "./store";

declare const self: ServiceWorkerGlobalScope;

const PATIENCE_MS = 3000;

self.addEventListener("activate", (event) => event.waitUntil(self.clients.claim()));
self.addEventListener("fetch", (event) => {
  if (event.request.method === "GET") event.respondWith(fromNetworkOrCache(event.request));
});
self.addEventListener("push", (event) => event.waitUntil(notify()));

async function notify() {
  const { dataKey, client } = await auth.load();
  if (!client) return;
  const stopSaving = client.onBatch((events, { signal }) => save(dataKey, events, signal));
  await client.sync().finally(stopSaving);
  await self.registration.showNotification("Rooms", { body: "You have new messages.", tag: "new" });
}

async function fromNetworkOrCache(request: Request) {
  const cached = await caches.match(request);
  if (!cached) return fetch(request);
  const late = new Promise<Response>((resolve) => setTimeout(resolve, PATIENCE_MS, cached));
  return Promise.race([fetch(request).catch(() => cached), late]);
}
