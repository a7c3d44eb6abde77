import { join } from "node:path";
import { build, preview } from "vite";
import { web } from "./cluster.js";

/** Builds the page in `root` for the nodes at `urls`, and serves it on loopback. */
export async function serve({ root, outDir, port, urls, alias }) {
  const config = {
    root: join(web, root),
    configFile: false,
    logLevel: "error",
    define: { NODE_URLS: JSON.stringify(urls) },
    resolve: { alias },
    // A service worker controls only the pages in its own directory.
    build: { outDir, assetsDir: "", emptyOutDir: true, minify: false },
    preview: { host: "127.0.0.1", port, strictPort: true },
  };
  await build(config);
  return preview(config);
}
