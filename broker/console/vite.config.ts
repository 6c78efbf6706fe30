import { defineConfig } from "vite";

export default defineConfig({
  // Relative URLs work under any sub-path.
  base: "./",
  // The Content-Security-Policy allows no inline data.
  build: { assetsInlineLimit: 0, modulePreload: false, license: { fileName: "licences.txt" } },
  // `npm run dev` proxies API requests to a running broker.
  server: { proxy: { "/v1": process.env.DUNLIN_CONSOLE ?? "http://127.0.0.1:8080" } },
});
