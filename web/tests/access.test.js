// Readers, and the edits that a device withholds because they were made without write access.

import assert from "node:assert/strict";
import {
  append,
  errors,
  eventually,
  gives,
  hasText,
  newName,
  open,
  reload,
  rustDevice,
  serveSite,
  test,
  until,
} from "./support.js";

await serveSite();

const offline = true;
const token = "reader";
const stored = (page) => page.evaluate(() => app.codeOf(() => doc.stored()));
const onCluster = async (name) => (await rustDevice(name).append("")).ops[0]?.insert;

/** Changes the token, and waits until the node has opened the document with it. */
const become = (page, token) =>
  page.evaluate((it) => {
    app.token = it;
    client.reconnect();
    return doc.refresh();
  }, token);

/** Returns a page with the edit "x", which the node has refused, in a note that has "tea". */
async function withheld(name) {
  await rustDevice(name).append("tea");
  const page = await open(name);
  await page.evaluate(() => client.disconnect());
  await append(page, "x");
  await become(page, "reader");
  assert.equal(await stored(page), "readOnly");
  await until(
    page,
    async () => (await app.store("chunks", "get", [0, doc.name]))?.edits,
    "withheld",
  );
  return page;
}

test("a reader's edits, undo and redo are refused, also offline after a reload", async () => {
  const name = newName();
  const page = await open(name);
  await page.evaluate(() => doc.splice("", 0, 0, "tea") ?? doc.stored());
  await become(page, "reader");
  const attempt = async () => {
    const edits = [() => doc.splice("", 0, 3, "x"), () => doc.edit.format(0, 1, "bold", true)];
    const codes = await Promise.all([...edits, () => doc.undo(), () => doc.redo()].map(app.codeOf));
    return [...new Set(codes), doc.value.ops, doc.status.stored];
  };
  await gives(page, attempt, ["readOnly", [{ insert: "tea" }], true]);
  await page.evaluate(() => client.close());
  await reload(page, name, { offline });
  await gives(page, attempt, ["readOnly", [{ insert: "tea" }], true]);
});

test("an editor is read-only while its document is, and follows changes of access", async () => {
  const name = newName();
  await rustDevice(name).append("tea");
  const page = await open(name, { token });
  await page.evaluate(() => app.bind(""));
  const state = () => [view.state.readOnly, view.state.doc.toString(), doc.text()];
  await page.keyboard.press("ControlOrMeta+a");
  await page.keyboard.type("x");
  await gives(page, state, [true, "tea", "tea"]);
  await page.evaluate(() => view.dispatch({ changes: { from: 0, insert: "x" } }));
  await eventually(() => errors.length, 1);
  assert.match(errors.pop(), /allows only reading/);
  await gives(page, state, [true, "tea", "tea"]);
  await become(page, "writer");
  await page.keyboard.press("ControlOrMeta+End");
  await page.keyboard.type("!");
  await gives(page, state, [false, "tea!", "tea!"]);
  await page.evaluate(() => doc.stored());
  await become(page, "reader");
  await gives(page, state, [true, "tea!", "tea!"]);
});

test("a refused edit is withheld through reloads, until the application asks", async () => {
  const name = newName();
  const page = await withheld(name);
  await page.evaluate(() => client.close());
  await reload(page, newName());
  await gives(page, () => client.unconfirmed(), [name]);
  await reload(page, name);
  assert.equal(await stored(page), "readOnly");
  const status = () => [doc.status.readOnly, doc.status.withheld, doc.status.error?.code];
  await gives(page, status, [false, true, "readOnly"]);
  assert.equal(await onCluster(name), "tea");
  await page.evaluate(() => doc.uploadWithheld() ?? doc.stored());
  await gives(page, status, [false, false, undefined]);
  assert.equal(await onCluster(name), "teax");
});

test("a refused upload of a closed document is withheld", async () => {
  const name = newName();
  const page = await open(name, { offline });
  await append(page, "x");
  await reload(page, newName(), { token });
  const keys = () => app.store("chunks", "getAll", IDBKeyRange.upperBound([1], true));
  await eventually(async () => (await page.evaluate(keys)).some((it) => it.edits), true);
  await reload(page, name);
  assert.equal(await stored(page), "readOnly");
  assert.equal(await onCluster(name), undefined);
});

test("a tab with write access withholds the edit that it merges from a reader's tab", async () => {
  const name = newName();
  const prepare = () => void (BroadcastChannel.prototype.postMessage = () => {});
  const writer = await open(name);
  const reader = await open(name, { beside: writer, prepare, offline });
  await append(reader, "x");
  await become(reader, "reader");
  await until(
    reader,
    async () => (await app.store("chunks", "get", [0, doc.name]))?.edits,
    "withheld",
  );
  await reader.close();
  await writer.evaluate(() => new BroadcastChannel("crdt-client/user").postMessage(doc.name));
  await hasText(writer, "x");
  assert.equal(await stored(writer), "readOnly");
  assert.equal(await onCluster(name), undefined);
});

test("a reader's tab does not withhold the edits of a tab with write access", async () => {
  const name = newName();
  const writer = await open(name);
  await writer.evaluate(() => client.disconnect());
  const reader = await open(name, { beside: writer, token });
  for (const text of ["a", "b"]) await append(writer, text);
  await hasText(reader, "ab");
  await reader.evaluate(() => doc.refresh().then(() => doc.savedLocally()));
  await gives(reader, () => client.unconfirmed(), [name]);
  await append(writer, "c");
  await become(writer, "writer");
  assert.equal(await stored(writer), "no error");
  await until(reader, () => client.unconfirmed(), []);
});

test("uploadWithheld in one tab releases the edits in the other tabs too", async () => {
  const name = newName();
  const a = await withheld(name);
  await become(a, "writer");
  const b = await open(name, { beside: a });
  await gives(b, () => doc.status.withheld, true);
  await b.evaluate(() => doc.uploadWithheld());
  for (const page of [a, b]) await until(page, () => doc.status.stored && !doc.status.error);
  assert.equal(await onCluster(name), "teax");
});

test("an edit that is saved while the page unloads is withheld with the earlier ones", async () => {
  const name = newName();
  const page = await withheld(name);
  await become(page, "writer");
  await page.evaluate(() => {
    Object.defineProperty(IDBRequest.prototype, "onsuccess", { set() {} });
    doc.splice("", 4, 4, "y");
    dispatchEvent(new Event("pagehide"));
  });
  const next = await open(name, { beside: page });
  await gives(next, () => [doc.text(), doc.status.withheld], ["teaxy", true]);
  assert.equal(await onCluster(name), "tea");
});

test("forget discards withheld edits, also those of another tab", async () => {
  const name = newName();
  const a = await withheld(name);
  await become(a, "writer");
  const b = await open(name, { beside: a });
  await b.evaluate(() => client.forget(doc.name));
  await until(a, () => doc.closed);
  await b.close();
  await reload(a, name);
  await gives(a, () => [doc.text(), doc.status.withheld], ["tea", false]);
});

for (const isFilled of [true, false]) {
  test(`a reader's template that the cluster ${isFilled ? "has" : "lacks"} leaves no error`, async () => {
    const name = newName("lists");
    if (isFilled)
      await (await open(name)).evaluate(() => doc.fillTemplate(["tea"]) ?? doc.stored());
    const page = await open(name, { token });
    const fill = async () => {
      doc.fillTemplate(["tea"]);
      await doc.stored();
      return [doc.value, doc.status.error, doc.status.withheld];
    };
    await gives(page, fill, [["tea"], null, false]);
    await until(page, () => app.store("unconfirmed", "count"), 0);
    await reload(page, name, { token });
    await gives(page, fill, [["tea"], null, false]);
  });
}
