// Copies the output of wasm-bindgen to dist/generated/NAME, with the module as gzipped text. A
// module inside JavaScript needs no bundler setting, no MIME type and no file system.

import zopfli from "@gfx/zopfli";
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";

const [source, name] = process.argv.slice(2);
const folder = `dist/generated/${name}`;
// Zopfli's gzip is a twentieth smaller than zlib's.
const options = { numiterations: 3, blocksplittingmax: 0 };
const module = readFileSync(`${source}/crdt_bg.wasm`);
const gzipped = Buffer.from(await zopfli.gzipAsync(module, options));
mkdirSync(folder, { recursive: true });
copyFileSync(`${source}/crdt.js`, `${folder}/glue.js`);
copyFileSync("src/generated/all/module.d.ts", `${folder}/module.d.ts`);
writeFileSync(
  `${folder}/module.js`,
  `import { inflate } from "../../inflate.js";
import initialise from "./glue.js";
export * from "./glue.js";
const gzipped = "${gzipped.toString("base64")}";
export default async () => initialise({ module_or_path: await inflate(gzipped) });
`,
);
