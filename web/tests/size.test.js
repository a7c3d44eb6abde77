// The gzipped bytes that a page downloads, from Vite's production build. `web/run pack` runs this.

import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { gzipSync } from "node:zlib";
import { build } from "vite";
import { web } from "../scripts/cluster.js";

/** The targets are 250 KB for text and 300 KB for JSON. These limits keep the gap from growing. */
const MAX_KB = { "rich-text": 332, json: 385, "record-json": 410, tree: 499 };
const MAX_ALL_KB = 646;
const MAX_CORE_KB = 11;

const root = mkdtempSync(join(tmpdir(), "crdt-size-"));
mkdirSync(join(root, "node_modules"));
symlinkSync(web, join(root, "node_modules/crdt-client"));
writeFileSync(join(root, "index.html"), '<script type="module" src="main.js"></script>');
after(() => rmSync(root, { recursive: true }));

function testSize(subject, maxKb, source) {
  test(`a page with ${subject} downloads at most ${maxKb} KB`, async (context) => {
    writeFileSync(join(root, "main.js"), source);
    const config = { root, configFile: false, logLevel: "error", build: { write: false } };
    const { output } = await build(config);
    const bytes = output.reduce((sum, it) => sum + gzipSync(it.code ?? it.source).length, 0);
    context.diagnostic(`${bytes} bytes`);
    assert.ok(bytes <= maxKb * 1000, `it downloads ${bytes} bytes`);
  });
}

for (const [name, maxKb] of Object.entries(MAX_KB)) {
  const source = `
    import { Client } from "crdt-client/core";
    import * as wasm from "crdt-client/wasm/${name}";
    Client.open({ wasm });`;
  testSize(`the module ${name}`, maxKb, source);
}

testSize("all types", MAX_ALL_KB, 'import { Client } from "crdt-client"; Client.open();');

// Of the main entry's exports, only `Client` needs the module with all types.
const withoutModule = `
  import { Client } from "crdt-client/core";
  import { RichText } from "crdt-client";
  Client.open().then((client) => client.document(RichText));`;
testSize("no module of the package", MAX_CORE_KB, withoutModule);
