import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { App } from "./App";
import { auth } from "./auth";
import "./style.css";
import worker from "./worker?worker&url";

createRoot(document.getElementById("root") as HTMLElement).render(
  <StrictMode>
    <App />
  </StrictMode>,
);

// Back can bring this page up as it was left, although another user has signed in meanwhile.
addEventListener("pagehide", () => (document.body.hidden = true));
addEventListener("pageshow", () => auth.load().finally(() => (document.body.hidden = false)));

if (import.meta.env.PROD) installForOfflineUse().catch(console.warn);

/** Put this version's files into the cache from which the service worker serves them. */
async function installForOfflineUse() {
  const styles = Array.from(document.styleSheets, ({ href }) => href ?? "/");
  const files = ["/", "/icon.svg", import.meta.url, ...styles].map((path) => new URL(path, location.origin).href);
  const cache = await caches.open("app");
  await cache.addAll(files);
  for (const request of await cache.keys()) if (!files.includes(request.url)) await cache.delete(request);
  await navigator.serviceWorker.register(worker);
}
