// Closing, forgetting, logging out and leaving the page.

import {
  append,
  gives,
  hasText,
  newName,
  open,
  reload,
  serveSite,
  test,
  until,
} from "./support.js";

await serveSite();

const offline = true;

/** Records what a render would read, whenever the document says that it is closed. */
function watch() {
  const { value } = doc;
  const render = () => {
    if (doc.closed)
      app.renders.push([doc.value === value, doc.text(), doc.canUndo, doc.status.error.code]);
  };
  app.renders = [];
  doc.subscribe(render);
  doc.on("status", render);
}

const isTold = (page) =>
  until(page, () => app.renders, Array(2).fill([true, "tea", false, "closed"]));

const ENDINGS = {
  close: () => doc.close(),
  forget: () => client.forget(doc.name),
  erase: () => client.erase({ discardEdits: true }),
};

for (const [name, end] of Object.entries(ENDINGS)) {
  test(`after ${name}, a handle keeps its value, tells its subscribers and can be bound`, async () => {
    const page = await open(newName());
    await append(page, "tea");
    await page.evaluate(watch);
    await page.evaluate(end);
    await isTold(page);

    await page.evaluate(() => {
      doc.setPresence(null);
      app.bindQuill();
      app.bind("");
      app.bindField("").focus();
    });
    await page.keyboard.type("x");
    const shown = () => [quill.getText(), view.state.doc.toString(), document.activeElement.value];
    await gives(page, shown, ["tea\n", "tea", "tea"]);
    await gives(page, () => app.codeOf(() => doc.splice("", 0, 0, "x")), "closed");
  });
}

for (const ending of ["forget", "erase"]) {
  test(`after ${ending}, a render can still read sizes, versions and cursors`, async () => {
    const page = await open(newName());
    await page.evaluate(() => void (app.version = doc.save()));
    await append(page, "tea");
    const read = () => [
      doc.sizes(),
      doc.valueAt(app.version),
      doc.compare(app.version),
      doc.resolve("", doc.cursor("", 1)),
    ];
    const before = await page.evaluate(read);
    await page.evaluate(ENDINGS[ending]);
    await gives(page, read, before);
  });

  test(`after ${ending} in one tab, another is told, and neither saves nor uploads`, async () => {
    const name = newName();
    const a = await open(name, { offline });
    const b = await open(name, { beside: a, offline });
    await append(b, "tea");
    await b.evaluate(watch);
    await a.evaluate(ENDINGS[ending]);
    await isTold(b);

    await b.evaluate(() => client.reconnect());
    await gives(
      b,
      () => app.codeOf(() => app.open(doc.name)),
      ending === "erase" ? "closed" : "no error",
    );
    await reload(a, name);
    await gives(a, () => doc.text(), "");
    await append(a, "new");
    await hasText(await open(name), "new");
  });
}

test("a tab that edits before it hears of a forget does not bring the copy back", async () => {
  const name = newName();
  const prepare = () => void (BroadcastChannel.prototype.postMessage = () => {});
  const a = await open(name, { offline, prepare });
  const b = await open(name, { beside: a, offline, prepare });
  await append(b, "tea");
  await a.evaluate(ENDINGS.forget);
  await b.evaluate(() => {
    doc.splice("", 0, 0, "!");
    dispatchEvent(new Event("pagehide"));
  });
  await until(b, () => doc.closed);
  await gives(a, () => app.chunks(), []);
});

test("the template of a forbidden note is no unconfirmed edit, but typing in it is", async () => {
  const name = newName();
  const page = await open(name, { offline, token: "nobody" });
  await page.evaluate(
    () => doc.fillTemplate("\n") ?? doc.savedLocally().then(() => client.reconnect()),
  );
  await gives(page, () => app.codeOf(() => doc.stored()), "denied");
  await gives(page, () => client.unconfirmed(), []);
  await until(page, () => app.store("unconfirmed", "count"), 0);
  await append(page, "tea");
  await reload(page, newName(), { offline });
  await gives(page, () => client.unconfirmed(), [name]);
});

test("a page that unloads saves its edits without any answer from IndexedDB", async () => {
  const names = [newName(), newName()];
  const page = await open(names[0], { offline });
  await page.evaluate(async (name) => {
    const notes = [doc, await app.open(name)];
    for (const note of notes) await (note.splice("", 0, 0, "tea") ?? note.savedLocally());
    Object.defineProperty(IDBRequest.prototype, "onsuccess", { set() {} });
    // A page that has gone commits nothing by itself.
    const { commit } = IDBTransaction.prototype;
    app.commits = 0;
    IDBTransaction.prototype.commit = function () {
      app.commits += 1;
      commit.call(this);
    };

    notes[0].splice("", 0, 0, "hot ");
    addEventListener("pagehide", () => notes[1].splice("", 0, 0, "hot "));
    dispatchEvent(new Event("pagehide"));
  }, names[1]);
  await gives(page, () => app.commits, names.length);
  await open(newName(), { beside: page });
  for (const name of names) await hasText(await open(name), "hot tea");
});

test("a page that returns from the browser's cache goes on saving", async () => {
  const name = newName();
  const page = await open(name, { offline });
  await page.evaluate(async () => {
    doc.splice("", 0, 0, "tea");
    for (let turn = 0; turn < 10; turn += 1) await Promise.resolve();
    for (const event of ["pagehide", "pageshow"]) dispatchEvent(new Event(event));
    doc.splice("", 0, 0, "hot ");
  });
  await until(page, () => doc.status.savedLocally);
  await reload(page, name, { offline });
  await gives(page, () => [doc.text(), doc.status.stored], ["hot tea", false]);
});
