// Copies the output of wasm-bindgen to dist/generated, with the module as gzipped text. A module
// inside JavaScript needs no bundler setting, no MIME type and no file system.

import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";

const source = process.argv[2];
const gzipped = gzipSync(readFileSync(`${source}/crdt_bg.wasm`), { level: 9 });
mkdirSync("dist/generated");
copyFileSync(`${source}/crdt.js`, "dist/generated/glue.js");
writeFileSync(
  "dist/generated/module.js",
  `export * as glue from "./glue.js";\nexport const gzipped = "${gzipped.toString("base64")}";\n`,
);
