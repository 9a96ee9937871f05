import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { App } from "./App";
import "./style.css";
import worker from "./worker?worker&url";

createRoot(document.getElementById("root") as HTMLElement).render(
  <StrictMode>
    <App />
  </StrictMode>,
);

if (import.meta.env.PROD) installForOfflineUse().catch(console.warn);

/** Put this version's files into the cache from which the service worker serves them. */
async function installForOfflineUse() {
  const styles = Array.from(document.styleSheets, ({ href }) => href ?? "/");
  await (await caches.open("app")).addAll(["/", "/icon.svg", import.meta.url, ...styles]);
  await navigator.serviceWorker.register(worker);
}
