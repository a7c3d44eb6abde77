// Copies the output of wasm-bindgen to dist/generated, with the module as gzipped text. A module
// inside JavaScript needs no bundler setting, no MIME type and no file system.

import zopfli from "@gfx/zopfli";
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";

const source = process.argv[2];
// Zopfli's gzip is a twentieth smaller than zlib's.
const options = { numiterations: 3, blocksplittingmax: 0 };
const module = readFileSync(`${source}/crdt_bg.wasm`);
const gzipped = Buffer.from(await zopfli.gzipAsync(module, options));
mkdirSync("dist/generated");
copyFileSync(`${source}/crdt.js`, "dist/generated/glue.js");
writeFileSync(
  "dist/generated/module.js",
  `export * as glue from "./glue.js";\nexport const gzipped = "${gzipped.toString("base64")}";\n`,
);
