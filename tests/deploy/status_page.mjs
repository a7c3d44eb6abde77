// Watches real nodes through the status page in headless Chromium. Start it with tests/deploy/run.

import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { chromium } from "playwright-core";

const cwd = mkdtempSync(join(tmpdir(), "status-page-"));
const executablePath = process.env.CHROMIUM ?? execFileSync("which", ["chromium"], { encoding: "utf8" }).trim();
const browser = await chromium.launch({ executablePath, args: ["--disable-gpu", "--no-proxy-server"] });
const running = new Set();

after(async () => {
  await Promise.all([browser.close(), ...[...running].map(kill)]);
  rmSync(cwd, { recursive: true });
});

function start(...words) {
  const child = spawn(process.env.REPLICAD, words, { cwd, stdio: ["ignore", "pipe", "ignore"] });
  running.add(child);
  return child;
}

async function kill(child) {
  running.delete(child);
  if (child.kill("SIGKILL")) await once(child, "exit");
}

function replicad(words, input = "") {
  const done = promisify(execFile)(process.env.REPLICAD, words, { cwd });
  done.child.stdin.end(input);
  return done;
}

/** Opens a page, and records each script error and each request that is not a GET from its origin. */
async function open(url) {
  while (!(await fetch(url).catch(() => null))) await sleep(100);
  const [page, faults] = [await browser.newPage({ viewport: { width: 1200, height: 760 } }), []];
  page.setDefaultTimeout(120_000);
  page.on("pageerror", (error) => faults.push(error.message));
  page.on("console", (message) => message.text().includes("Content Security") && faults.push(message.text()));
  page.on("request", (it) => (it.url().startsWith(url) && it.method() === "GET") || faults.push(it.url()));
  await page.goto(url);
  const shows = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
  return { page, faults, shows };
}

test("a killed node turns unhealthy and recovers, and a layout change shows", { timeout: 600_000 }, async () => {
  await replicad(["init", "localhost", "localhost", "localhost", "--out", "c"]);
  const config = (id) => ["--config", `c/node-${id}/node.toml`];
  const nodes = [1, 2, 3].map((id) => start("start", ...config(id)));
  const { page, faults, shows } = await open("http://127.0.0.1:7201/");
  await shows('[data-node="2"] .problem', "replicad bootstrap");
  await replicad(["bootstrap", ...config(1)]);
  await shows("#verdict.healthy", "3 of 3 nodes healthy");

  const write = async (seconds, ids) => {
    for (let round = 0, end = Date.now() + 1000 * seconds; Date.now() < end; round++) {
      const row = (_, n) => `private-key-${round % 100}-${n}\tprivate-value${"x".repeat(200)}\n`;
      const rows = Array.from({ length: 300 }, row).join("");
      await replicad(["load", "--format", "tsv", "-", ...config(ids[round % ids.length])], rows);
    }
  };
  await write(process.env.SCREENSHOT ? 18 : 1, [1, 2, 3, 1, 1, 2]);
  // A line that leaves the axis at y = 120 has a value above zero.
  for (const title of ["Requests per second", "Latency", "Memory", "Store file"]) {
    const line = page.locator("figure", { hasText: title }).locator("path").first();
    while (!/[ML][\d.]+ (?!120\.0)/.test(await line.getAttribute("d"))) await write(1, [1]);
  }

  await kill(nodes[2]);
  await shows("#verdict.unhealthy", "2 of 3 nodes healthy");
  await shows('[data-node="3"] .unhealthy', "unreachable");
  await shows('[data-node="3"] .problem', "cannot connect to 127.0.0.1:7103");
  await write(process.env.SCREENSHOT ? 7 : 1, [1, 2, 1]);
  if (process.env.SCREENSHOT) await page.screenshot({ path: process.env.SCREENSHOT, fullPage: true });
  nodes[2] = start("start", ...config(3));
  await shows('[data-node="3"] .healthy', "up");
  await shows("#verdict.healthy", "3 of 3 nodes healthy");

  // The page gets a report in which node 2 cannot reach the running node 3.
  const json = await (await fetch("http://127.0.0.1:7201/overview.json")).json();
  json.nodes[1].report.unreachable = [3];
  json.layout.partitions_without_quorum = 5;
  await page.route("**/overview.json", (route) => route.fulfill({ json }));
  await shows('[data-node="2"] .problem', "no connection to node 3");
  await shows("#verdict.unhealthy", "2 of 3 nodes healthy; 5 of 16 partitions lack a quorum");
  await page.unrouteAll({ behavior: "wait" });

  // A change that waits for a node which never starts, and a name that looks like HTML.
  const zone = "<img src=x onerror=alert(1)>";
  await replicad(["layout", "plan", "--add", "4=127.0.0.1:7104", "--zone", `2=${zone}`, "--out", "p", ...config(1)]);
  await replicad(["layout", "apply", "p", ...config(1)]);
  await shows('[data-node="2"] td', zone);
  await shows("#waits li", "node 4");
  await shows("#stages", "% done");
  assert.equal(await page.locator("img, form, button, input").count(), 0);
  const overview = await (await fetch("http://127.0.0.1:7201/overview.json")).text();
  assert.doesNotMatch(overview + (await page.content()), /private-/);

  await kill(nodes[0]);
  await shows("#verdict.unhealthy", "does not reply");
  assert.deepEqual(faults, []);
});

test("a cluster in one process prints the address of its page, also if the port is taken", { timeout: 600_000 }, async () => {
  const addresses = [];
  for (const port of ["8001", "9001"]) {
    const cluster = start("--port", port, "--data-dir", port);
    let banner = "";
    cluster.stdout.on("data", (bytes) => (banner += bytes));
    while (!banner.includes("Ctrl-C")) await sleep(100);
    addresses.push(banner.match(/http:\S+/)[0]);
  }
  assert.equal(addresses[0], "http://127.0.0.1:7080");
  const { faults, shows } = await open(addresses[1]);
  await shows("#verdict.healthy", "3 of 3 nodes healthy");
  await replicad(["node", "fail", "1", "--port", "9001"]);
  await shows('[data-node="1"] .unhealthy', "failed");
  await shows("#layout", "Write quorum: 2");
  await replicad(["node", "recover", "1", "--port", "9001"]);
  await shows("#verdict.healthy", "3 of 3 nodes healthy");
  assert.deepEqual(faults, []);
});
