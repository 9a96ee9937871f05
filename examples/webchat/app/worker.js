// The service worker: the app starts from the cache without waiting for a network, and updates it in the background.
const SCRIPTS = ["chat.js", "history.js", "roamcast.js", "session.js", "view.js"];
const FILES = ["./", "app.webmanifest", "chat.css", "icon.svg", ...SCRIPTS];
const URLS = FILES.map((file) => new URL(file, location).href);

self.addEventListener("install", (event) => event.waitUntil(caches.open("app").then((cache) => cache.addAll(URLS))));

self.addEventListener("fetch", (event) => {
  const [url] = event.request.url.split(/[?#]/);
  if (!URLS.includes(url)) return;
  event.respondWith(caches.match(url).then((cached) => cached ?? fetch(event.request)));
  event.waitUntil(caches.open("app").then((cache) => cache.add(url).catch(() => {})));
});
