// The clients of a released version with the current clients and nodes. `web/run mixed` builds both.

import assert from "node:assert/strict";
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";
import { target } from "../../scripts/cluster.js";
import {
  append,
  gives,
  hasText,
  launchOptions,
  newName,
  open,
  origin,
  reload,
  rustDevice,
  scratch,
  serveSite,
  test,
  until,
} from "../support.js";

const version = process.env.RELEASED_VERSION;
// The nodes refuse the protocol of version 0.1.2, so its package only works offline.
const canSync = version !== "0.1.2";
const syncTest = canSync ? test : () => {};
const old = join(target, "web", version);
await serveSite("tests/mixed", {
  "released-client": join(old, "web/dist/index.js"),
  "module-0.1.3": join(target, "web/0.1.3/web/dist/generated/all/module.js"),
});

const [released, offline] = [true, true];

/** Checks edits, presence, a reader and the upload of a closed document, between both packages. */
async function checkSync() {
  for (const released of [true, false]) {
    const [name, closed] = [newName(), newName()];
    const page = await open(closed, { released, offline });
    await gives(page, () => "fillFrozenTemplate" in doc, !released || version === "0.1.5");
    await append(page, "jam");
    await reload(page, name, { released });
    const other = await open(name, { released: !released, token: "reader" });
    await page.evaluate(() => doc.setPresence("A") ?? doc.splice("", 0, 0, "tea") ?? doc.stored());
    const seen = () => [doc.text(), ...doc.presence.values(), doc.status.readOnly];
    await until(other, seen, ["tea", "A", true]);
    await until(page, () => client.unconfirmed(), []);
    await reload(other, closed, { released: !released });
    await hasText(other, "jam");
  }
}

/** Lets Rust clients of both versions edit one note, and then take over each other's directory. */
async function checkRustClients() {
  const name = newName();
  const files = [join(old, "notes"), undefined];
  const directories = files.map(() => mkdtempSync(join(scratch, "rust-")));
  const page = await open(name);
  let text = "";
  for (const order of [directories, directories.toReversed()]) {
    const devices = files.map((file, index) => rustDevice(name, { file, directory: order[index] }));
    for (const device of [...devices, ...devices]) {
      const showsText = async () => (await device.append("")).ops[0]?.insert ?? "";
      while ((await showsText()) !== text) await sleep(10);
      const letter = String(text.length);
      text += letter;
      assert.deepEqual(await device.append(letter), { ops: [{ insert: text }] });
      await hasText(page, text);
    }
    await Promise.all(devices.map((it) => it.kill()));
  }
}

syncTest("both packages sync", checkSync);

syncTest("both Rust clients sync", checkRustClients);

test("a profile of the released package opens with its unsent edits, and uploads them", async (context) => {
  const [first, second] = [newName(), newName()];
  const launch = async () => {
    const profile = await chromium.launchPersistentContext(join(scratch, "profile"), launchOptions);
    context.after(() => profile.close());
    const page = await profile.newPage();
    await page.goto(origin);
    return page;
  };
  const before = await launch();
  for (const name of [first, second]) {
    await reload(before, name, { released, offline });
    for (const text of ["tea", " and ", name]) await append(before, text);
  }
  await before.context().close();
  const after = await launch();
  await reload(after, first, { offline });
  await gives(after, () => [doc.text(), doc.status.stored], [`tea and ${first}`, false]);
  await gives(after, () => client.unconfirmed(), [first, second]);
  await after.evaluate(() => client.reconnect());
  await until(after, () => client.unconfirmed(), []);
  for (const name of [first, second]) await hasText(await open(name), `tea and ${name}`);
});

test("tabs of both packages share a database that has the current package's records", async () => {
  const name = newName();
  const current = await open(name, { token: "reader" });
  await until(current, () => app.store("chunks", "count", IDBKeyRange.upperBound([""])), 2);
  // A package that can sync knows the record of read access, and needs a node to replace it.
  const earlier = await open(name, { beside: current, released, offline: !canSync });
  await reload(current, name);
  for (const page of [earlier, current]) await page.evaluate(() => client.disconnect());
  await append(earlier, "a");
  await hasText(current, "a");
  await append(current, "b");
  await hasText(earlier, "ab");
  await gives(earlier, () => client.unconfirmed(), [name]);
  await current.close();
  await reload(earlier, newName(), { released: canSync });
  await hasText(await open(name), "ab");
  await gives(earlier, () => indexedDB.databases(), [{ name: "crdt-client/user", version: 1 }]);
});

test("a template with a number that version 0.1.2 misread is not applied again", async () => {
  const name = newName();
  const fill = () => doc.fillTemplate({ ops: [{ insert: "tea", attributes: { alpha: 10 / 11 } }] });
  const earlier = await open(name, { released, offline });
  await earlier.evaluate(fill);
  await earlier.evaluate(() => doc.savedLocally());
  await reload(earlier, name, { released: canSync });
  await earlier.evaluate(() => doc.stored());
  const page = await open(name, { offline });
  await page.evaluate(fill);
  await page.evaluate(() => doc.savedLocally());
  await gives(page, () => doc.value.ops[0].attributes.alpha, 10 / 11);
  await page.evaluate(() => client.reconnect() ?? doc.refresh());
  assert.deepEqual(await page.evaluate(() => doc.value), await earlier.evaluate(() => doc.value));
  await append(page, "!");
  await append(page, "?");
  await gives(page, () => doc.undo() && doc.savedLocally().then(() => doc.text()), "tea!");
  await hasText(earlier, "tea!");
  await reload(page, name, { offline });
  await gives(page, () => doc.text(), "tea!");
});

test("the current package binds, saves and syncs with a module of version 0.1.3", async () => {
  const name = newName("records");
  const page = await open(name, { hasOldModule: true, offline });
  await page.evaluate(() => {
    doc.fillTemplate({ items: [{ id: "a" }] });
    app.bindField("/items/id=a/title").focus();
  });
  await page.keyboard.type("tea cup");
  await page.keyboard.press("ControlOrMeta+z");
  await page.evaluate(() => doc.savedLocally());
  await reload(page, name, { hasOldModule: true });
  await until(await open(name), () => doc.value, { items: [{ id: "a", title: "tea" }] });
});

syncTest(
  "the released package uploads what the current one has saved while unloading",
  async () => {
    const name = newName();
    const page = await open(name, { offline });
    await append(page, "tea");
    await page.evaluate(() => {
      Object.defineProperty(IDBRequest.prototype, "onsuccess", { set() {} });
      doc.splice("", 0, 0, "hot ");
      dispatchEvent(new Event("pagehide"));
    });
    await open(name, { beside: page, released });
    await hasText(await open(name), "hot tea");
  },
);

test("the released package opens a note that the current one has forgotten", async () => {
  const name = newName();
  const page = await open(name, { offline });
  await append(page, "old");
  await page.evaluate(() => client.forget(doc.name));
  await reload(page, name, { released, offline });
  await append(page, "new");
  await reload(page, name, { offline });
  await gives(page, () => doc.text(), "new");
});
