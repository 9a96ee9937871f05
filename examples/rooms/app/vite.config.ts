import react from "@vitejs/plugin-react";
import { defineConfig } from "vite";

export default defineConfig({
  plugins: [react()],
  // The package roamcast is a link into the checkout, where it would find a second React.
  resolve: { dedupe: ["react"] },
  // A service worker serves only the paths below its own.
  worker: { rolldownOptions: { output: { entryFileNames: "worker.js" } } },
  // The login service. Change this if you give it another port.
  server: { proxy: { "/api": "http://127.0.0.1:7070" } },
});
