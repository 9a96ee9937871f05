import { defineConfig } from "vite";

export default defineConfig({
  // The package roamcast is a link into the checkout, where it would find a second React.
  resolve: { dedupe: ["react"] },
  // A service worker serves only the paths below its own.
  worker: { rolldownOptions: { output: { entryFileNames: "worker.js" } } },
  server: { proxy: { "/api": "http://127.0.0.1:7070" } },
});
