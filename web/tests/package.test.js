// The packed tarball in a scratch project, whose programs are the examples of the README.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { join } from "node:path";
import { build, createServer, preview } from "vite";
import { web } from "../scripts/cluster.js";
import { address, config, createProject, html, root, run, tsc } from "./project.js";
import { cluster, eventually, newPage, port, rustDevice, test } from "./support.js";

const readme = readFileSync(join(web, "README.md"), "utf8");
const example = (language) =>
  RegExp(`\`\`\`${language}\\n(.*?)\`\`\``, "s")
    .exec(readme)[1]
    .replace(/ws:[^"]*/, cluster.urls[0]);
const files = {
  "index.html": html("editor", "main.ts"),
  "board.html": html("root", "board.tsx"),
  "board.tsx": example("tsx"),
  "controlled.html": html("root", "controlled.tsx"),
  "controlled.tsx": `
    import { Client, recordJson, text } from "crdt-client";
    import { useSyncExternalStore } from "react";
    import { createRoot } from "react-dom/client";
    const client = await Client.open({ urls: ["${cluster.urls[0]}"], token: "writer", storage: null });
    const card = await client.document(recordJson<{ title: string }>(), "records/card");
    card.fillTemplate({ title: text("Plan") });
    function Title() {
      const { title } = useSyncExternalStore(card.subscribe, () => card.value);
      return <input value={title} onChange={(e) => card.edit.setText("/title", e.target.value)} />;
    }
    createRoot(document.getElementById("root")!).render(<Title />);`,
  "main.ts": `${example("ts")}
    document.title = "stored";
    // @ts-expect-error An index is a number.
    export const wrong = () => list.edit.moveItem("/items/0", "1");
    // @ts-expect-error An item has no such field.
    export const missing = () => list.value.items[0].title;`,
  "code.ts": `
    import { EditorView } from "codemirror";
    import { Client, OrJson } from "crdt-client";
    import { sharedText } from "crdt-client/codemirror";
    const client = await Client.open({ urls: [], token: "", storage: null });
    new EditorView({ extensions: sharedText(await client.document(OrJson, "lists/a"), "/body") });`,
  "core.ts": `
    import { Client, RichText } from "crdt-client/core";
    import * as wasm from "crdt-client/wasm/rich-text";
    const client: import("crdt-client").Client = await Client.open({ urls: [], token: "", storage: null, wasm });
    await client.document(RichText, "notes/a");
    // @ts-expect-error This entry has no default module.
    await Client.open({ urls: [], token: "", storage: null });`,
  "module.js": `
    import { Client as Full } from "crdt-client";
    import { Client, documentType } from "crdt-client/core";
    const [module, type, name, template, absent] = process.argv.slice(2);
    const options = { urls: ["${cluster.urls[0]}"], token: "writer", storage: null };
    const small = await Client.open({ ...options, wasm: await import(module) });
    const written = await small.document(documentType(type), name);
    written.fillTemplate(JSON.parse(template));
    await written.stored();
    const full = await Full.open(options);
    const read = await full.document(documentType(type), name);
    await read.refresh();
    const refused = [small.document(documentType(absent), "other"), Client.open(options)];
    const codes = await Promise.all(refused.map((it) => it.catch((error) => error.code)));
    console.log(JSON.stringify({ written: written.value, read: read.value, codes }));
    await Promise.all([small.close(), full.close()]);`,
  "worker.js": `
    import { Client, OrJson } from "crdt-client";
    async function store() {
      const urls = ["${cluster.urls[0]}"];
      const client = await Client.open({ urls, token: "writer", storage: "worker" });
      const list = await client.document(OrJson, "lists/worker");
      list.edit.set("", 7);
      await Promise.all([list.stored(), list.savedLocally()]);
      return list.value;
    }
    const report = (error) => \`\${error.name} \${error.code}: \${error.message}\`;
    onmessage = async ({ source }) => source.postMessage(await store().catch(report));`,
  "node.js": `
    import { Client, OrJson } from "crdt-client";
    const urls = ["${cluster.urls[0]}"];
    const client = await Client.open({ urls, token: "writer", storage: "a" });
    const list = await client.document(OrJson, "lists/node");
    list.edit.set("", 7);
    if (globalThis.WebSocket) await list.stored();
    console.log(JSON.stringify([list.value, list.status.stored, list.status.storageError.code]));
    await client.close().catch((error) => console.log(error.code));`,
};
await createProject(files, ["codemirror@6"]);

async function checkPage(word) {
  const page = await newPage();
  await eventually(() => page.title(), "stored");
  await page.locator(".ql-editor").pressSequentially(word);
  const rust = rustDevice("notes/today");
  await eventually(async () => JSON.stringify(await rust.append("")).includes(word), true);
}

test("under Node.js, the package needs no browser global, and lets the process end", async () => {
  assert.equal(
    await run("node", "--no-experimental-websocket", "node.js"),
    '[7,false,"storage"]\nstorage\n',
  );
  assert.equal(await run("node", "--experimental-websocket", "node.js"), '[7,true,"storage"]\n');
  const binding = 'import("crdt-client/codemirror").then((it) => console.log(it.sharedText.name))';
  assert.equal(await run("node", "--eval", binding), "sharedText\n");
});

test("the examples and the declarations pass a strict type check", async () => {
  assert.equal(await tsc(), "");
  const forNode = ["--strict", "--module", "nodenext", "--target", "es2022"];
  assert.equal(await tsc(...forNode, "code.ts", "core.ts"), "");
});

for (const [module, type, name, template, absent] of [
  ["rich-text", "RichText", "notes/small", "tea", "OrJson"],
  ["json", "OrJson", "lists/small", ["tea"], "RecordJson"],
  ["record-json", "RecordJson", "records/small", { name: "tea" }, "Tree"],
  ["tree", "Tree", "boards/small", [{ value: { name: "tea" } }], "RichText"],
  ["tree", "RecordJson", "records/tree", { name: "tea" }, "OrJson"],
]) {
  test(`the module ${module} syncs ${type} with the whole package, and lacks ${absent}`, async () => {
    const args = [`crdt-client/wasm/${module}`, type, name, JSON.stringify(template), absent];
    const output = await run("node", "--experimental-websocket", "module.js", ...args);
    const { written, read, codes } = JSON.parse(output);
    assert.match(JSON.stringify(read), /"tea"/);
    assert.deepEqual(read, written);
    assert.deepEqual(codes, ["invalidArgument", "invalidArgument"]);
  });
}

test("the React board keeps the caret while typing, moves a card, and undoes", async (context) => {
  const server = await createServer({ ...config, optimizeDeps: { entries: ["*.html"] } });
  context.after(() => server.close());
  await server.listen();
  const [a, b] = [await newPage({ path: "/board.html" }), await newPage({ path: "/board.html" })];
  const column = (page, index) => page.locator("section").nth(index).locator("input");
  await a.getByText("Add").first().click();
  await column(a, 0).press("Home");
  await a.keyboard.type("My ");
  assert.equal(await column(a, 0).inputValue(), "My Plan");
  await eventually(() => column(b, 0).inputValue(), "My Plan");
  await column(b, 0).press("End");
  await Promise.all([
    a.keyboard.type("own ", { delay: 50 }),
    b.keyboard.type("1234", { delay: 50 }),
  ]);
  await eventually(() => column(a, 0).inputValue(), "My own Plan1234");
  await a.keyboard.press("ControlOrMeta+z");
  await b.getByText("Move").click();
  await eventually(() => column(a, 1).inputValue(), "My ownPlan1234");
  await b.getByText("Undo").click();
  await eventually(() => column(a, 0).inputValue(), "My ownPlan1234");

  const page = await newPage({ path: "/controlled.html" });
  await page.locator("input").press("Home");
  await page.keyboard.type("My ");
  assert.equal(await page.locator("input").inputValue(), "My Plan");
});

test("the example syncs in Vite's development server, without plug-ins", async (context) => {
  const server = await createServer(config);
  context.after(() => server.close());
  await server.listen();
  await checkPage("development");
});

test("the example syncs in Vite's production build, without plug-ins", async (context) => {
  await build(config);
  const server = await preview(config);
  context.after(() => server.close());
  await checkPage("production");
});

/** Runs the package's own files, without a bundler, in a service worker under this policy. */
async function runWorker(context, policy) {
  const server = createHttpServer(({ url }, response) => {
    if (!url.endsWith(".js")) return response.setHeader("Content-Type", "text/html").end();
    const source = readFileSync(join(root, url), "utf8");
    response.setHeader("Content-Type", "text/javascript");
    response.setHeader("Content-Security-Policy", policy);
    response.end(
      source.replace('from "crdt-client"', 'from "/node_modules/crdt-client/dist/index.js"'),
    );
  });
  context.after(() => server.close().closeAllConnections());
  await once(server.listen(port, address.host), "listening");
  return (await newPage()).evaluate(async () => {
    const { serviceWorker } = navigator;
    await serviceWorker.register("/worker.js", { type: "module" });
    (await serviceWorker.ready).active.postMessage("start");
    return new Promise((done) => (serviceWorker.onmessage = ({ data }) => done(data)));
  });
}

test("a service worker saves and syncs a document", async (context) => {
  assert.equal(await runWorker(context, "script-src 'self' 'wasm-unsafe-eval'"), 7);
});

test("a policy that forbids WebAssembly gives an error with the remedy", async (context) => {
  const error = await runWorker(context, "script-src 'self'");
  assert.match(error, /^CrdtError incompatible: .* needs 'wasm-unsafe-eval'/);
});

test("the package has the notices of the crates in its module, and of no others", () => {
  const notices = readFileSync(join(root, "node_modules/crdt-client/dist/NOTICES"), "utf8");
  for (const name of ["serde_json", "wasm-bindgen", "foldhash", "ciborium"]) {
    assert.match(notices, new RegExp(`^${name} \\d`, "m"));
  }
  assert.match(notices, /Copyright \(c\) 2018 Carl Lerche/);
  assert.doesNotMatch(notices, /^tokio /m);
});
