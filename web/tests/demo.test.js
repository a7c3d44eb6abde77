import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { cluster, eventually, newPage, rustDevice, serveSite, test } from "./support.js";

await serveSite("demo");

const SAVED = "Saved on the cluster";
const indicates = (page, label) => eventually(() => page.textContent("#status"), label);
const textOf = async (page) => (await page.locator(".ql-editor > *").allTextContents()).join("\n");
const plain = ({ ops }) =>
  ops
    .map((it) => it.insert)
    .join("")
    .replace(/\n$/, "");

async function type(page, text) {
  await page.locator(".ql-editor").waitFor();
  await page.locator(".ql-editor").press("ControlOrMeta+End");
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
  assert.equal(await b.textContent(".ql-remote-cursor"), markup);
  assert.equal(await b.locator("#x").count(), 0);
});

test("a title that two devices edit has both edits, also after a reload without a network", async () => {
  const [a, b] = [await newPage(), await newPage()];
  await a.click("#new");
  await eventually(() => a.inputValue("#title"), "");
  await a.fill("#title", "Plan");
  await type(a, "tea");
  await b.getByRole("link", { name: "Plan" }).click();
  await eventually(() => textOf(b), "tea");
  await a.evaluate(() => navigator.serviceWorker.ready.then(() => {}));
  await a.context().setOffline(true);
  await a.fill("#title", "Plan B");
  await b.fill("#title", "Our Plan");
  await indicates(a, "Offline, kept on this device");
  await a.reload();
  await eventually(() => textOf(a), "tea");
  await a.context().setOffline(false);
  for (const page of [a, b]) await eventually(() => page.inputValue("#title"), "Our Plan B");
});

test("a deleted note leaves every list, and its user can restore it", async () => {
  const [a, b] = [await newPage(), await newPage()];
  const isListed = (page, count) =>
    eventually(() => page.getByRole("link", { name: "Old", exact: true }).count(), count);
  await a.click("#new");
  await eventually(() => a.inputValue("#title"), "");
  await a.fill("#title", "Old");
  await isListed(b, 1);
  await a.click("#delete");
  await isListed(b, 0);
  await a.click("#restore");
  await isListed(b, 1);
});

test("a saved version shows what changed, and its restore can be undone", async () => {
  const [a, b] = [await newPage(), await newPage()];
  await a.click("#new");
  await eventually(() => a.inputValue("#title"), "");
  await a.fill("#title", "Draft");
  await type(a, "tea!");
  await a.click("#history");
  await a.click("#keep");
  await b.getByRole("link", { name: "Draft" }).click();
  await eventually(() => textOf(b), "tea!");
  await type(b, "");
  await b.keyboard.press("Backspace");
  await type(b, " <b>");
  await eventually(() => a.locator("#changes ins").allTextContents(), [" <b>"]);
  assert.equal(await a.textContent("#changes del"), "!");
  await a.click("#revert");
  for (const page of [a, b]) await eventually(() => textOf(page), "tea!");
  await a.click("#undo");
  for (const page of [a, b]) await eventually(() => textOf(page), "tea <b>");
});

test("a card moves with the title that another user types meanwhile", async () => {
  const [a, b] = [await newPage(), await newPage()];
  const titles = (page) =>
    page
      .locator("section")
      .evaluateAll((all) => all.map((it) => it.querySelector("input")?.value ?? ""));
  for (const page of [a, b]) await page.getByRole("link", { name: "Board" }).click();
  await a.getByText("Add a card").first().click();
  await a.keyboard.type("Plan");
  await eventually(() => titles(b), ["Plan", "", ""]);
  await b.getByLabel("Move right").click();
  await eventually(() => titles(a), ["", "Plan", ""]);
  await a.keyboard.type(" B");
  await b.locator("#board li label").dragTo(b.locator("section").last());
  await eventually(() => titles(b), ["", "", "Plan B"]);
  await b.keyboard.press("ControlOrMeta+z");
  await eventually(() => titles(a), ["", "Plan B", ""]);
});

test("without a quorum, the indicator does not say saved until the nodes return", async () => {
  const page = await newPage();
  await indicates(page, SAVED);
  await cluster.kill([1, 2]);
  await type(page, "?");
  await indicates(page, "Offline, kept on this device");
  await cluster.start([1, 2]);
  await indicates(page, SAVED);
  await page.click("#undo");
  assert.ok(!(await textOf(page)).includes("?"));
});

test("after a reload, the indicator covers an unconfirmed note that is not shown", async () => {
  const page = await newPage();
  await indicates(page, SAVED);
  await page.check("#offline");
  await page.evaluate(() => (location.hash = "1"));
  await eventually(() => page.inputValue("#title"), "");
  await type(page, "x");
  await indicates(page, "Offline, kept on this device");
  await page.evaluate(() => (location.hash = "2"));
  await page.reload();
  await indicates(page, "Offline, kept on this device");
  await page.uncheck("#offline");
  await indicates(page, SAVED);
  assert.equal(plain(await rustDevice("notes/1").append("")), "x");
});

test("a note that does not open shows its error in place of the editor", async () => {
  const page = await newPage();
  await indicates(page, SAVED);
  await page.evaluate(() => {
    indexedDB.open("crdt-client/demo").onsuccess = ({ target }) => {
      const chunks = target.result.transaction("chunks", "readwrite").objectStore("chunks");
      chunks.put(new Uint8Array(40).fill(7), ["notes/3", "1"]);
      location.hash = "3";
    };
  });
  await indicates(page, "Not syncing");
  assert.notEqual(await page.textContent("#problem"), "");
  assert.ok(await page.isHidden(".ql-editor"));
  await page.goBack();
  await indicates(page, SAVED);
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
