import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { cluster, eventually, newPage, rustDevice, serveSite, test, until } from "./support.js";

await serveSite("demo");

const SAVED = "Saved on the cluster";
const indicates = (page, label) => eventually(() => page.textContent("#status"), label);
const textOf = async (page) => (await page.locator(".cm-line").allTextContents()).join("\n");
const plain = ({ ops }) => ops.map((it) => it.insert).join("");

async function type(page, text) {
  await page.locator(".cm-content").press("ControlOrMeta+End");
  await page.keyboard.type(text);
}

test("names, titles and notes with markup stay text", async () => {
  const [a, b] = [await newPage(), await newPage()];
  const markup = '"><b id=x>bold</b>';
  await indicates(a, SAVED);
  await a.fill("#name", markup);
  await a.click("#new");
  await eventually(() => a.inputValue("#title"), "");
  await a.fill("#title", markup);
  await type(a, markup);
  await b.getByRole("link", { name: markup }).click();
  await eventually(() => textOf(b), markup);
  assert.equal(await b.textContent("#people li"), markup);
  assert.equal(await b.getAttribute(".cm-remoteCursor", "data-name"), markup);
  assert.equal(await b.locator("#x").count(), 0);
});

test("without a quorum, the indicator does not say saved until the nodes return", async () => {
  const page = await newPage();
  await indicates(page, SAVED);
  await cluster.kill([1, 2]);
  await type(page, "?");
  await until(page, () => document.getElementById("status").dataset.state, "offline");
  await cluster.start([1, 2]);
  await indicates(page, SAVED);
  await page.click("#undo");
  assert.ok(!(await textOf(page)).includes("?"));
});

test("two pages and Rust end equal and lose nothing through a reload and a wipe", async () => {
  const [a, b, rust] = [await newPage(), await newPage(), rustDevice("notes/0")];
  let nodeOfB;
  b.on("websocket", (it) => (nodeOfB = cluster.urls.indexOf(new URL(it.url()).origin) + 1));
  await b.reload();
  const large = Array.from({ length: 250 }, (_, index) => `w${index}`).join(" ");
  assert.ok(large.length > 1024);
  await Promise.all([rust.append(large), type(a, "A"), type(b, "B")]);
  for (const page of [a, b]) await indicates(page, SAVED);

  await a.check("#offline");
  await type(a, "(offline)");
  await indicates(a, "Offline, kept on this device");
  await a.reload();
  await type(a, "(reloaded)");
  await indicates(a, "Offline, kept on this device");

  const wiped = nodeOfB;
  await Promise.all([type(b, "αβγδεζηθ"), rust.append("(during)"), cluster.kill([wiped])]);
  rmSync(cluster.directoryOf(wiped), { recursive: true });
  await indicates(b, SAVED);
  await cluster.start([wiped]);
  await a.uncheck("#offline");
  await rust.append("(after)");
  await indicates(a, SAVED);

  const pieces = [large, "(offline)", "(reloaded)", "(during)", "(after)", ..."ABαβγδεζηθ"];
  const notOnce = (text) => pieces.filter((piece) => text.split(piece).length !== 2);
  await eventually(async () => notOnce(await textOf(a)), []);
  const text = await textOf(a);
  await eventually(() => textOf(b), text);
  await eventually(async () => plain(await rust.append("")), text);

  // Only disks are left, and the new quorum includes the node that was wiped.
  await Promise.all([a.context().close(), b.context().close(), rust.kill(), cluster.kill()]);
  await cluster.start([wiped, (wiped % 3) + 1]);
  assert.equal(plain(await rustDevice("notes/0").append("")), text);
  const fresh = await newPage();
  await eventually(() => textOf(fresh), text);
});
