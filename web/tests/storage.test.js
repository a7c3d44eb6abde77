import assert from "node:assert/strict";
import {
  append,
  eventually,
  gives,
  hasText,
  newName,
  newPage,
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
      const chunks = (await app.chunks()).length;
      await client.close();
      return chunks;
    };
    const counts = await Promise.all([a.evaluate(type, "a"), b.evaluate(type, "b")]);
    assert.ok(Math.max(...counts) <= 201);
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

test("a read-only tab that gets an edit from another tab first keeps its status", async () => {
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
  await slow.evaluate(() => {
    app.delay = new Promise((done) => doc.on("change", done));
    app.statuses = [];
    doc.on("status", (status) => app.statuses.push(status));
  });
  await rustDevice(name).append("a");
  await hasText(slow, "a");
  await gives(slow, () => doc.stored().then(() => app.statuses), []);
});

test("a store belongs to one user, and no tab refills it after it is erased", async () => {
  const name = newName();
  const a = await open(name, { offline });
  await append(a, "private");
  const other = await open(name, { beside: a, offline, storage: "other" });
  await gives(other, () => doc.text(), "");
  const b = await open(name, { beside: a, offline });
  await gives(a, () => app.codeOf(() => client.erase()), "unconfirmed");
  await gives(a, () => [doc.closed, doc.text()], [false, "private"]);
  await a.evaluate(() => client.erase({ discardEdits: true }));
  await until(b, () => doc.closed);
  await b.evaluate(() => client.close());
  await gives(a, () => indexedDB.databases(), [{ name: "crdt-client/other", version: 1 }]);
});

test("a client opens only if it is told where to keep its edits", async () => {
  const page = await open(newName());
  const connect = () => app.codeOf(() => app.connect({ storage: undefined }));
  await gives(page, connect, "invalidArgument");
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
  test(`with IndexedDB ${how}, sync continues, and the status and close report it`, async () => {
    const name = newName();
    const page = await open(name, { prepare });
    assert.equal(await append(page, "a"), "storage");
    await gives(page, () => [doc.status.savedLocally, doc.status.storageError.code], [
      false,
      "storage",
    ]);
    await hasText(await open(name), "a");
    await page.evaluate(() => client.disconnect());
    await append(page, "b");
    await gives(page, () => app.codeOf(() => client.close()), "storage");
  });
}

test("with IndexedDB full, sync continues, and saving resumes once there is space", async () => {
  const name = newName();
  const page = await open(name, { storage: null });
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

test("a damaged local copy gives a typed error until it is forgotten", async () => {
  const page = await open(newName());
  await page.evaluate(() =>
    app.store("chunks", "put", new Uint8Array(40).fill(7), ["notes/x", "1"]),
  );
  await gives(page, () => app.codeOf(() => app.open("notes/x")), "localCopy");
  await page.evaluate(() => client.forget("notes/x"));
  await gives(page, () => app.codeOf(() => app.open("notes/x")), "no error");
});

test("forgetting an open document of the wrong type keeps the edits of the others", async () => {
  const name = newName();
  const page = await open(name, { offline });
  await append(page, "a");
  const result = await page.evaluate(async () => {
    const wrong = await client.document(app.OrJson, "notes/mistake");
    wrong.edit.set("", 1);
    await wrong.savedLocally();
    wrong.edit.set("", 2);
    const [, note] = await Promise.all([client.forget(wrong.name), app.open(wrong.name)]);
    return [wrong.closed, note.text(), await client.unconfirmed()];
  });
  assert.deepEqual(result, [true, "", [name]]);
  await reload(page, newName(), { offline });
  await gives(page, () => client.unconfirmed(), [name]);
  await page.evaluate(() => client.reconnect());
  await until(page, () => client.unconfirmed(), []);
  await hasText(await open(name), "a");
});

test("without storage, close names the documents whose edits it drops", async () => {
  const name = newName();
  const page = await open(name, { storage: null });
  await page.evaluate(async () => {
    await (await app.open("notes/unedited")).synced();
    client.disconnect();
  });
  await append(page, "a");
  await gives(page, () => client.unconfirmed(), [name]);
  const error = await page.evaluate(() => client.close().catch((it) => [it.code, it.message]));
  assert.equal(error[0], "storage");
  assert.ok(error[1].includes(`edits of "${name}" were dropped`), error[1]);
});

test("without storage, close waits for a reachable node to confirm the edits", async () => {
  const name = newName();
  const page = await newPage();
  await page.clock.install();
  await page.clock.pauseAt(Date.now() + 60_000);
  await page.evaluate(async (name) => {
    const other = await app.connect({ storage: null });
    (await other.document(app.RichText, name)).splice("", 0, 0, "a");
    await other.close();
  }, name);
  await hasText(await open(name), "a");
});

test("an unseen document with edits is loading after a reload, until it has synced", async () => {
  const name = newName();
  const page = await open(name, { offline });
  await append(page, "a");
  await reload(page, name, { offline });
  await gives(page, () => [doc.status.loaded, doc.text()], [false, "a"]);
  await page.evaluate(() => client.reconnect());
  await until(page, () => app.store("unconfirmed", "count"), 0);
  await reload(page, name, { offline });
  await gives(page, () => [doc.status.loaded, doc.text()], [true, "a"]);
});

test("a last save that fails is not retried while close waits for another", async () => {
  const page = await open(newName(), { offline });
  await page.clock.install();
  await page.evaluate(async () => {
    const other = await app.open("notes/other");
    // The save that follows the opening must be over.
    other.splice("", 0, 0, "a");
    await other.savedLocally();
    app.attempts = 0;
    IDBObjectStore.prototype.add = function (_, [name]) {
      app.failing ??= name;
      if (name === app.failing) throw new Error(`attempt ${(app.attempts += 1)}`);
      const hold = () => app.isReleased || (this.count().onsuccess = hold);
      app.isHeld = Boolean(hold());
    };
    for (const note of [doc, other]) note.splice("", 0, 0, "a");
    app.closing = app.codeOf(() => client.close());
  });
  await until(page, () => app.isHeld && app.attempts, 1);
  await page.clock.runFor(2000);
  await page.evaluate(() => (app.isReleased = true));
  await gives(page, () => app.closing, "storage");
  await page.evaluate(() => app.store("chunks", "count"));
  await gives(page, () => app.attempts, 1);
});

test("closing an unconfirmed note removes its deleted content from the store", async () => {
  const name = newName();
  const page = await open(name, { offline });
  await append(page, Array.from({ length: 20_000 }, (_, index) => index).join());
  const size = async () => new Blob(await app.chunks()).size;
  const before = await page.evaluate(size);
  await page.evaluate(() => {
    doc.splice("", 0, doc.text().length, "a");
    doc.close();
  });
  await eventually(async () => (await page.evaluate(size)) < before / 10, true);
  await reload(page, newName());
  await hasText(await open(name), "a");
});

test("another tab's save of one document does not restart the upload of another", async () => {
  const [first, second] = ["cards/first", "cards/second"];
  const page = await open(newName("cards"), { offline });
  await page.evaluate(() => {
    const { prototype } = app.cards.CrdtDevice;
    const { handle_read: handleRead } = prototype;
    app.uploads = [];
    prototype.handle_read = function (name, ...values) {
      if (app.uploads.at(-1) !== name) app.uploads.push(name);
      handleRead.call(this, name, ...values);
    };
  });
  for (const name of [first, second]) {
    const tab = await open(name, { beside: page, offline });
    await tab.evaluate(() => doc.edit.rate(1) ?? client.close());
    await until(page, () => app.uploads.at(-1), name);
  }
  await gives(page, () => app.uploads, [first, second]);
});

test("a tab gets a confirmation for a marked chunk whose edits it already has", async () => {
  const name = newName();
  const page = await open(name);
  await append(page, "a");
  await until(page, () => app.store("unconfirmed", "count"), 0);
  await page.evaluate(async () => {
    const [chunk] = await app.chunks();
    await app.store("chunks", "put", chunk, [doc.name, "other"]);
    await app.store("unconfirmed", "put", true, [doc.name, "other"]);
    new BroadcastChannel("crdt-client/user").postMessage(doc.name);
  });
  await until(page, () => app.store("unconfirmed", "count"), 0);
  await reload(page, name, { offline });
  await gives(page, () => doc.status.stored, true);
});

test("a copy that is forgotten while it is being opened does not return", async () => {
  const name = newName();
  const page = await open(name, { offline });
  await append(page, "a");
  await page.evaluate(() => doc.savedLocally());
  await reload(page, newName(), { offline });
  const text = await page.evaluate(async (name) => {
    const [note] = await Promise.all([client.document(app.RichText, name), client.forget(name)]);
    return note.text();
  }, name);
  assert.equal(text, "");
});

test("localDocuments names open and closed copies, but no forgotten or unseen one", async () => {
  const page = await open("notes/local-a", { token: "reader" });
  await page.evaluate(async () => {
    for (const name of ["notes/local-b", "notes/local-c"]) {
      const note = await app.open(name);
      await note.synced();
      note.close();
    }
    await client.close();
  });
  await reload(page, "notes/local-unseen", { offline });
  await page.evaluate(() => client.forget("notes/local-c"));
  await gives(page, () => client.localDocuments(), ["notes/local-a", "notes/local-b"]);
  await gives(page, () => app.store("chunks", "count", [0, "notes/local-c"]), 0);
});

test("the error for a copy from a newer program does not advise forget", async () => {
  const page = await open(newName("cards"), { offline });
  const message = await page.evaluate(async () => {
    const newer = await client.document(app.documentType("NewerHeader"), "header");
    newer.edit.pin();
    await client.close();
    const older = await app.connect({ wasm: app.cards });
    const opening = older.document(app.documentType("Header"), "header");
    return opening.catch((error) => `${error.code}: ${error.message}`);
  });
  assert.match(message, /^localCopy: .*a newer version of the program wrote this copy/);
  assert.doesNotMatch(message, /forget/);
});

test("the status says whether the browser has granted persistent storage", async () => {
  const name = newName();
  const page = await open(name);
  const request = async () => [await client.requestPersistence(), doc.status.persistent];
  await gives(page, request, [false, false]);
  const session = await page.context().newCDPSession(page);
  const { browserContextId } = (await session.send("Target.getTargetInfo")).targetInfo;
  const browser = await page.context().browser().newBrowserCDPSession();
  const permissions = ["durableStorage"];
  await browser.send("Browser.grantPermissions", { origin, browserContextId, permissions });
  await gives(page, request, [true, true]);
  await reload(page, name);
  await gives(page, () => doc.status.persistent, true);
  await reload(page, name, { storage: null });
  await gives(page, request, [false, false]);
});
