import assert from "node:assert/strict";
import {
  gives,
  newName,
  open,
  origin,
  reload,
  rustDevice,
  serveSite,
  test,
  until,
} from "./support.js";

await serveSite();

const offline = true;
const hasText = (page, text) => until(page, () => doc.text(), text);
const append = (page, text) =>
  page.evaluate((it) => {
    doc.splice("", doc.text().length, doc.text().length, it);
    return app.codeOf(() => doc.savedLocally());
  }, text);

test("an unseen document is loading while offline, unlike an empty one", async () => {
  const name = newName();
  const page = await open(name, { offline });
  await page.evaluate(() => client.close());
  await reload(page, name, { offline });
  await gives(page, () => doc.status.loaded, false);
  await reload(page, name);
  await page.evaluate(() => client.close());
  await reload(page, name, { offline });
  await gives(page, () => [doc.status.loaded, doc.text()], [true, ""]);
});

test("safety on the device and on the cluster are separate, also after a reload", async () => {
  const name = newName();
  const page = await open(name, { offline });
  const safety = () => [doc.status.savedLocally, doc.status.stored];
  await gives(page, () => doc.splice("", 0, 0, "a") ?? doc.status.savedLocally, false);
  await until(page, safety, [true, false]);
  await reload(page, name, { offline });
  await gives(page, safety, [true, false]);
  await page.evaluate(() => client.reconnect());
  await until(page, () => app.store("unconfirmed", "count"), 0);
  await reload(page, name, { offline });
  await gives(page, safety, [true, true]);
});

for (const reloads of [false, true]) {
  test(`notes closed offline are uploaded${reloads ? " after a reload" : ""}`, async () => {
    const names = Array.from({ length: 7 }, () => newName());
    const page = await open(newName(), { offline });
    await page.evaluate(async (names) => {
      for (const note of await Promise.all(names.map(app.open))) {
        for (const text of ["milk ".repeat(300), "tea ", "jam "]) {
          note.splice("", 0, 0, text);
          await note.savedLocally();
        }
        note.close();
      }
    }, names);
    if (reloads) await reload(page, newName());
    else await page.evaluate(() => client.reconnect());
    await until(page, () => app.store("unconfirmed", "count"), 0);
    for (const name of names) {
      const { ops } = await rustDevice(name).append("");
      assert.deepEqual(ops, [{ insert: `jam tea ${"milk ".repeat(300)}` }]);
    }
  });
}

test("a tab uploads a note that another tab edited offline before closing", async () => {
  const name = newName();
  const staying = await open(newName());
  const leaving = await open(name, { beside: staying, offline });
  await append(leaving, "a");
  await leaving.close();
  await hasText(await open(name), "a");
});

test("two offline tabs show both edits, and so does a reload", async () => {
  const name = newName();
  const a = await open(name, { offline });
  const b = await open(name, { beside: a, offline });
  await append(a, "a");
  await hasText(b, "a");
  await append(b, "b");
  await hasText(a, "ab");
  await reload(a, name, { offline });
  await gives(a, () => doc.text(), "ab");
});

for (const offline of [true, false]) {
  test(`two ${offline ? "offline" : "online"} tabs that both compact lose nothing`, async () => {
    const name = newName();
    const a = await open(name, { offline });
    const b = await open(name, { beside: a, offline });
    const type = async (letter) => {
      for (let count = 0; count < 150; count += 1) {
        doc.splice("", 0, 0, `-${letter}`);
        doc.splice("", 0, 1);
        await doc.savedLocally();
      }
      await client.close();
    };
    await Promise.all([a.evaluate(type, "a"), b.evaluate(type, "b")]);
    assert.ok((await a.evaluate(() => app.store("chunks", "count"))) <= 201);
    await reload(a, newName());
    const letters = () => [...doc.text()].sort().join("");
    await until(await open(name), letters, "a".repeat(150) + "b".repeat(150));
    await reload(b, name, { offline: true });
    await gives(b, letters, "a".repeat(150) + "b".repeat(150));
  });
}

test("a confirmation in one tab does not cover the unread chunk of another", async () => {
  const name = newName();
  const prepare = () => void (BroadcastChannel.prototype.postMessage = () => {});
  const a = await open(name, { prepare, offline });
  await append(a, "a");
  const b = await open(name, { beside: a, prepare, offline });
  await append(b, "b");
  await b.close();
  await a.evaluate(async () => {
    client.reconnect();
    await doc.stored();
    await client.close();
  });
  await reload(a, newName());
  await hasText(await open(name), "ab");
});

test("a read-only tab that gets an edit from another tab first has no error", async () => {
  const name = newName();
  const prepare = () => {
    window.WebSocket = class extends WebSocket {
      set onmessage(receive) {
        super.onmessage = (event) => Promise.resolve(app.delay).then(() => receive?.(event));
      }
    };
  };
  const slow = await open(name, { token: "reader", prepare });
  await open(name, { token: "reader", beside: slow });
  await slow.evaluate(() => void (app.delay = new Promise((done) => doc.on("change", done))));
  await rustDevice(name).append("a");
  await hasText(slow, "a");
  await gives(slow, () => doc.stored().then(() => doc.status.error), null);
});

test("a store belongs to one user, and no tab refills it after it is erased", async () => {
  const name = newName();
  const a = await open(name, { offline });
  await append(a, "private");
  const other = await open(name, { beside: a, offline, storage: "other" });
  await gives(other, () => doc.text(), "");
  const b = await open(name, { beside: a, offline });
  await a.evaluate(() => client.erase());
  await until(b, () => doc.status.savedLocally, false);
  assert.equal(await append(b, "!"), "storage");
  await gives(a, () => indexedDB.databases(), [{ name: "crdt-client/other", version: 1 }]);
});

const UNAVAILABLE = {
  missing: () => delete window.indexedDB,
  forbidden: () => {
    indexedDB.open = () => {
      throw new DOMException("blocked", "SecurityError");
    };
  },
};
for (const [how, prepare] of Object.entries(UNAVAILABLE)) {
  test(`with IndexedDB ${how}, sync continues and the status has the error`, async () => {
    const name = newName();
    const page = await open(name, { prepare });
    assert.equal(await append(page, "a"), "storage");
    await gives(page, () => [doc.status.savedLocally, doc.status.storageError.code], [
      false,
      "storage",
    ]);
    await hasText(await open(name), "a");
  });
}

test("with IndexedDB full, sync continues, and saving resumes once there is space", async () => {
  const name = newName();
  const page = await open(name, { storage: undefined });
  const session = await page.context().newCDPSession(page);
  await session.send("Storage.overrideQuotaForOrigin", { origin, quotaSize: 1 });
  await reload(page, name);
  assert.equal(await append(page, "a"), "storage");
  assert.match(await page.evaluate(() => doc.status.storageError.message), /Quota/);
  await hasText(await open(name), "a");
  await session.send("Storage.overrideQuotaForOrigin", { origin });
  await until(page, () => doc.status.savedLocally);
  await reload(page, name, { offline });
  await hasText(page, "a");
});

test("a database that the browser closes and clears is reported, and written again", async () => {
  const name = newName();
  const page = await open(name, { offline });
  await append(page, "a");
  await page.evaluate(UNAVAILABLE.forbidden);
  const session = await page.context().newCDPSession(page);
  await session.send("Storage.clearDataForOrigin", { origin, storageTypes: "indexeddb" });
  await until(page, () => doc.status.storageError?.code, "storage");
  await append(page, "b");
  await page.evaluate(() => delete indexedDB.open);
  await until(page, () => doc.status.savedLocally);
  await reload(page, newName());
  await hasText(await open(name), "ab");
});

test("a damaged local copy gives a typed error", async () => {
  const page = await open(newName());
  await page.evaluate(() =>
    app.store("chunks", "put", new Uint8Array(40).fill(7), ["notes/x", "1"]),
  );
  await gives(page, () => app.codeOf(() => app.open("notes/x")), "localCopy");
});
