// A cluster, a site and Chromium for one file of tests.

import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { after, test as nodeTest } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { chromium } from "playwright-core";
import { Cluster, Program, target } from "../scripts/cluster.js";
import { serve } from "../scripts/site.js";

/** Only a hang takes this long. */
const TIMEOUT_MS = Number(process.env.TIMEOUT_MS ?? 60_000);

const onPath = process.env.PATH.split(delimiter).map((it) => join(it, "chromium"));
const executablePath = process.env.CHROMIUM ?? onPath.find(existsSync);
assert.ok(executablePath, "install chromium, or set CHROMIUM");

export const [port, ...nodePorts] = await freePorts(7);
export const origin = `http://127.0.0.1:${port}`;
export const scratch = mkdtempSync(join(tmpdir(), "crdt-web-"));
export const cluster = new Cluster(scratch, origin, nodePorts);
/** The uncaught and logged errors of the pages. A test fails if it leaves any. */
export const errors = [];

export const launchOptions = { executablePath, args: ["--disable-gpu", "--no-proxy-server"] };
const [browser] = await Promise.all([chromium.launch(launchOptions), cluster.start()]);
const programs = [];
let site;
let names = 0;

after(async () => {
  await Promise.all([browser.close(), site?.close(), cluster.kill()]);
  rmSync(scratch, { recursive: true });
});

export async function serveSite(root = "tests/page", aliases = {}) {
  const alias = { "card-wasm": join(target, "web/card/card.js"), ...aliases };
  site = await serve({ root, outDir: join(scratch, "site"), port, urls: cluster.urls, alias });
}

export function test(title, body) {
  nodeTest(title, { timeout: 3 * TIMEOUT_MS }, async (context) => {
    errors.length = 0;
    context.after(async () => {
      await Promise.all(browser.contexts().map((it) => it.close()));
      await Promise.all(programs.splice(0).map((it) => it.kill()));
    });
    await body(context);
    assert.deepEqual(errors, []);
  });
}

export const newName = (prefix = "notes") => `${prefix}/${(names += 1)}`;

/** Opens the site on a new device, or in another tab beside the page `beside`. */
export async function newPage({ beside, prepare, path = "" } = {}) {
  const page = await (beside?.context() ?? (await browser.newContext())).newPage();
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on("pageerror", (error) => errors.push(error.stack));
  page.on("console", (message) => {
    const isError = message.type() === "error" && !message.text().startsWith("WebSocket");
    if (isError) errors.push(message.text());
  });
  if (prepare) await page.addInitScript(prepare);
  await page.goto(origin + path);
  return page;
}

/** Returns a new page that has the document open. */
export async function open(name, { beside, prepare, ...options } = {}) {
  const page = await newPage({ beside, prepare });
  await page.evaluate((it) => app.start(...it), [name, options]);
  return page;
}

export async function reload(page, name, options = {}) {
  await page.reload();
  await page.evaluate((it) => app.start(...it), [name, options]);
}

/** Starts a Rust client. Its `append` returns the document once the cluster has stored the text. */
export function rustDevice(name, { directory = mkdtempSync(join(scratch, "rust-")), file } = {}) {
  const device = new Program(["device", directory, name, ...cluster.urls], file);
  programs.push(device);
  const send = async (line) => {
    device.child.stdin.write(`${line}\n`);
    return JSON.parse(await device.nextLine());
  };
  return { send, append: (text) => send(JSON.stringify(text)), kill: () => device.kill() };
}

export const hasText = (page, text) => until(page, () => doc.text(), text);

/** Appends to the text of `doc`, and returns the code of the error of saving that. */
export const append = (page, text) =>
  page.evaluate((it) => {
    doc.splice("", doc.text().length, doc.text().length, it);
    return app.codeOf(() => doc.savedLocally());
  }, text);

export async function eventually(read, expected) {
  const deadline = Date.now() + TIMEOUT_MS;
  let actual;
  while (!isDeepStrictEqual((actual = await read()), expected) && Date.now() < deadline) {
    await sleep(20);
  }
  assert.deepEqual(actual, expected);
}

/** Waits until a function in the page returns `expected`. */
export const until = (page, read, expected = true) =>
  eventually(() => page.evaluate(read), expected);

/** Runs a function in the page once, and checks its result. */
export const gives = async (page, run, expected) =>
  assert.deepEqual(await page.evaluate(run), expected);

/** The ports lie below the ephemeral range, so that no connection takes one during a restart. */
async function freePorts(count) {
  const ports = [];
  for (let port = 10_000 + (process.pid % 2000) * 10; ports.length < count; port += 1) {
    const server = createServer().listen(port, "127.0.0.1");
    try {
      await once(server, "listening");
      await once(server.close(), "close");
      ports.push(port);
    } catch (error) {
      if (error.code !== "EADDRINUSE") throw error;
    }
  }
  return ports;
}
