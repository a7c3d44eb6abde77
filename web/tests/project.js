// A scratch project that has installed the packed tarball.

import { execFile } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { target, web } from "../scripts/cluster.js";
import { port, scratch } from "./support.js";

export const root = join(scratch, "project");
export const address = { host: "127.0.0.1", port, strictPort: true };
export const config = {
  root,
  configFile: false,
  logLevel: "error",
  server: address,
  preview: address,
};

export const run = async (program, ...args) =>
  (await promisify(execFile)(program, args, { cwd: root })).stdout;
export const tsc = (...options) => run(join(web, "node_modules/.bin/tsc"), "--noEmit", ...options);

export const html = (id, script) =>
  `<link rel="icon" href="data:,"><div id="${id}"></div><script type="module" src="${script}"></script>`;

/** Writes `files`, and installs React, Quill and the further `packages`. */
export async function createProject(files, packages) {
  const compilerOptions = { strict: true, jsx: "react-jsx", module: "preserve", target: "es2022" };
  const settings = {
    "package.json": '{"type": "module"}',
    "tsconfig.json": JSON.stringify({ compilerOptions }),
  };
  mkdirSync(root);
  for (const [name, text] of Object.entries({ ...settings, ...files }))
    writeFileSync(join(root, name), text);

  const install = (...what) => run("npm", "install", "--prefer-offline", "--no-audit", ...what);
  await install(join(target, "web/crdt-client.tgz"));
  await install("quill@2", "react@19", "react-dom@19", "@types/react-dom@19", ...packages);
}
