import assert from "node:assert/strict";
import {
  errors,
  eventually,
  gives,
  newName,
  open,
  reload,
  rustDevice,
  serveSite,
  test,
  until,
} from "./support.js";

await serveSite();

test("each JSON edit gives its patch, and reaches another device", async () => {
  const name = newName("lists");
  const [a, b] = [await open(name), await open(name)];
  const actions = await a.evaluate(async () => {
    const seen = [];
    doc.edit.set("", { items: ["tea"], old: 1 });
    doc.on("change", ({ patches }) => seen.push(...patches));
    doc.edit.push("/items", "jam");
    doc.edit.insert("/items", 0, { count: 1.5 });
    doc.edit.move("/items", 0, 2);
    doc.edit.remove("/items/0");
    doc.edit.remove("/old");
    doc.edit.setText("/text", "😀b");
    doc.splice("/text", 2, 3, "c");
    await doc.stored();
    return seen.map((it) => it.action).join(" ");
  });
  assert.equal(actions, "insertItem insertItem moveItem removeItem remove set splice");
  await until(b, () => doc.value, { items: ["jam", { count: 1.5 }], text: "😀c" });
});

test("rich text takes deltas and formats in UTF-16, and Rust reads the same delta", async () => {
  const name = newName();
  const page = await open(name);
  const patches = await page.evaluate(async () => {
    doc.edit.applyDelta([{ insert: "😀tea" }, { insert: { image: "cup" } }]);
    const change = new Promise((done) => doc.on("change", done));
    doc.edit.format(2, 5, "bold", true);
    await doc.stored();
    return (await change).patches;
  });
  const attributes = { bold: true };
  assert.deepEqual(patches, [
    { action: "format", pointer: "", from: 2, to: 5, attributes, embed: null },
  ]);
  const ops = [{ insert: "😀" }, { insert: "tea", attributes }, { insert: { image: "cup" } }];
  assert.deepEqual(await rustDevice(name).append(""), { ops });
});

test("events come after the call has returned, and name their origin", async () => {
  const name = newName();
  const page = await open(name);
  await page.evaluate(() => {
    app.seen = [];
    doc.on("change", ({ origin }) => app.seen.push(origin));
    doc.splice("", 0, 0, "a");
    doc.undo();
    doc.redo();
    app.seen.push("returned");
  });
  await rustDevice(name).append("b");
  await until(page, () => app.seen, ["returned", "local", "undo", "undo", "remote"]);
});

test("a listener that edits or throws leaves the others their events in order", async () => {
  const page = await open(newName());
  await page.evaluate(() => {
    app.seen = [];
    doc.on("change", () => {
      if (doc.text() !== "a") return;
      doc.splice("", 1, 1, "b");
      throw new Error("from the listener");
    });
    doc.on("change", ({ patches }) => app.seen.push(patches[0].text));
    doc.splice("", 0, 0, "a");
  });
  await until(page, () => app.seen, ["a", "b"]);
  await eventually(() => errors.length, 1);
  assert.match(errors.pop(), /from the listener/);
});

test("undo reverts grouped edits together, and keeps skipped ones", async () => {
  const page = await open(newName("lists"));
  await page.evaluate(() => {
    doc.change(() => doc.edit.set("", { kept: 1 }), "skip");
    doc.change(() => ["/a", "/b"].forEach((it) => doc.edit.set(it, 1)));
    doc.change(() => doc.edit.set("/c", 1), "amend");
    doc.undo();
  });
  await gives(page, () => [doc.value, doc.canUndo, doc.canRedo], [{ kept: 1 }, false, true]);
});

test("deleted text leaves the content's size, and its position stays in the history", async () => {
  const page = await open(newName());
  const [full, empty] = await page.evaluate(() => {
    doc.splice("", 0, 0, "tea ".repeat(100));
    const full = doc.sizes();
    doc.splice("", 1, 400, "");
    return [full, doc.sizes()];
  });
  assert.ok(full.contentBytes > 400 && empty.contentBytes < 10);
  assert.ok(empty.historyBytes > full.historyBytes);
});

test("two offline devices that fill one template get one copy of it", async () => {
  const name = newName("lists");
  const pages = [await open(name, { offline: true }), await open(name, { offline: true })];
  for (const page of pages) {
    await page.evaluate(() => {
      doc.fillTemplate(["tea"]);
      doc.edit.push("", "jam");
      client.reconnect();
    });
  }
  for (const page of pages) await until(page, () => doc.value, ["tea", "jam", "jam"]);
});

test("a template that Rust has frozen is the same one as that of fillTemplate", async () => {
  // The result of `Doc::<OrJson>::freeze_template(&["tea"])`.
  const frozen = Buffer.from(
    "4352445404601d000000f55341ed27981a243e114e1aa0de96b8fbed0407516417010051104511455016746561156eb1f44846",
    "hex",
  );
  const page = await open(newName("lists"));
  await page.evaluate((bytes) => doc.fillFrozenTemplate(new Uint8Array(bytes)), [...frozen]);
  await gives(page, () => [doc.value, doc.canUndo], [["tea"], false]);
  await gives(page, () => doc.fillTemplate(["tea"]) ?? doc.value, ["tea"]);
});

test("bad arguments give a typed error, and change nothing", async () => {
  const page = await open(newName());
  const result = await page.evaluate(async () => {
    const list = await app.open("lists/bad");
    list.edit.set("", { items: [1], plain: "x" });
    doc.splice("", 0, 0, "😀b");
    const cycle = [];
    cycle.push(cycle);
    const deep = JSON.parse("[".repeat(200) + "]".repeat(200));
    const positions = [-1, 0.5, 9, 2 ** 32 - 1, 2 ** 32, 1e30, NaN, "0", null, undefined, {}, 1n];
    const values = [NaN, Infinity, "\ud83d", { "\udc00": 1 }, cycle, deep, new Map(), () => {}];
    const calls = [
      ...[...positions, 1].flatMap((at) => [
        () => doc.splice("", at, 3),
        () => doc.splice("", 0, at),
        () => doc.cursor("", at),
        () => doc.edit.format(0, at, "bold", true),
        () => doc.edit.applyDelta([{ insert: "x" }, { delete: at }]),
        () => list.edit.move("/items", 0, at),
      ]),
      ...values.flatMap((it) => [() => list.edit.set("/x", it), () => doc.splice("", 0, 0, it)]),
      ...[7, "items", "/items", "/plain", "/items/5"].map((at) => () => list.splice(at, 0, 0, "x")),
      () => doc.splice("", 3, 2),
      () => doc.edit.format(3, 2, "bold", true),
      () => doc.fillTemplate(7),
      () => doc.fillFrozenTemplate(new ArrayBuffer(9)),
      () => doc.fillFrozenTemplate(new Uint8Array(9)),
      () => doc.text("/body"),
      () => doc.on("typo", () => {}),
      () => doc.change(() => {}, "undo"),
      () => list.edit.remove("/items", 0),
      () => client.document(app.OrJson, 7),
      () => client.document(undefined, "x"),
      ...["Card", "default", "initSync", "CrdtDevice"].map(
        (it) => () => client.document(app.documentType(it), "x"),
      ),
      ...[{ urls: [] }, { urls: ["x"] }, { token: 1 }, { storage: "" }, { wasm: {} }].map(
        (it) => () => app.connect(it),
      ),
    ];
    const codes = await Promise.all(calls.map(async (it) => `${await app.codeOf(it)} in ${it}`));
    await doc.stored();
    return [codes.filter((it) => !it.startsWith("invalidArgument")), doc.text(), list.value];
  });
  assert.deepEqual(result, [[], "😀b", { items: [1], plain: "x" }]);
});

test("numbers are the same after an edit, a sync and a reload", async () => {
  const name = newName("lists");
  const [a, b] = [await open(name), await open(name)];
  const integers = [2 ** 53, 2 ** 53 + 2, 2 ** 63, 2 ** 64 - 2048, 2 ** 64, 1e21, 1e23];
  const fractions = Array.from(
    { length: 2000 },
    (_, it) => ((it + 1) / 11) * 7 ** ((it % 600) - 300),
  );
  const positive = [10 / 11, Number.MIN_VALUE, Number.MAX_VALUE, ...integers, ...fractions];
  const numbers = positive.flatMap((it) => [it, -it]);
  await a.evaluate((it) => doc.edit.set("", it) ?? doc.savedLocally(), numbers);
  await until(b, () => doc.value, numbers);
  await reload(a, name, { offline: true });
  await gives(a, () => doc.value, numbers);
});

test("negative zero is the integer zero, as a value and as a position", async () => {
  const page = await open(newName("lists"));
  await page.evaluate(() => doc.edit.set("", [1]) ?? doc.edit.insert("", -0, -0));
  await gives(page, () => doc.value, [0, 1]);
});

test("a value that JSON would change is refused, but an undefined field is left out", async () => {
  const page = await open(newName("lists"));
  const codes = await page.evaluate(async () => {
    doc.edit.set("", { kept: 1, absent: undefined });
    const objects = [new Map(), { toJSON: () => NaN }, Object(true), Object(1)];
    const values = [...objects, [undefined], new Array(2), Symbol(), new Uint8Array(1)];
    const calls = values.flatMap((it) => [
      () => doc.edit.set("/x", it),
      () => doc.edit.set("/x", { deep: [it] }),
      () => doc.fillTemplate({ it }),
      () => doc.setPresence({ it }),
    ]);
    calls.push(() => doc.edit.set("/x", undefined));
    return [...new Set(await Promise.all(calls.map(app.codeOf)))];
  });
  assert.deepEqual(codes, ["invalidArgument"]);
  await gives(page, () => doc.value, { kept: 1 });
});

test("an object with toJSON is stored as JSON.stringify writes it", async () => {
  const page = await open(newName("records"));
  await page.evaluate(() => {
    doc.edit.set("/due", new Date(0));
    doc.edit.set("/more", [new URL("https://example.com"), { toJSON: () => ({ own: 1 }) }]);
  });
  await gives(page, () => doc.value, {
    due: "1970-01-01T00:00:00.000Z",
    more: ["https://example.com/", { own: 1 }],
  });
});

test("an optional argument of an edit can be absent or undefined", async () => {
  const page = await open(newName("cards"), { offline: true });
  const places = await page.evaluate(async () => {
    const header = await client.document(app.documentType("NewerHeader"), "header");
    return [[2], [], [3], [undefined]].map((it) => header.edit.pin(...it) ?? header.value.pin);
  });
  assert.deepEqual(places, [2, 1, 3, 1]);
});

test("a template with 1.0 in Rust and 1 in JavaScript applies once", async () => {
  const name = newName();
  const page = await open(name, { offline: true });
  const ops = [{ insert: "tea", attributes: { size: 1, alpha: 10 / 11 } }];
  await page.evaluate((ops) => doc.fillTemplate({ ops }), ops);
  await rustDevice(name).send(JSON.stringify({ ops }).replace('"size":1', '"size":1.0'));
  await page.evaluate(() => client.reconnect() ?? doc.refresh());
  await gives(page, () => doc.value, { ops });
});

test("the deepest JSON is saved, synced and undone within the module's stack", async () => {
  const name = newName("lists");
  const [a, b] = [await open(name), await open(name)];
  await a.evaluate(() => doc.edit.set("/a".repeat(128), 1));
  await until(b, () => JSON.stringify(doc.value).length, 128 * 6 + 1);
  await gives(a, () => doc.savedLocally().then(() => doc.undo()), true);
  await until(b, () => JSON.stringify(doc.value), "null");
});

test("a refused client has a typed error, and uploads once the application asks", async () => {
  const page = await open(newName(), { offline: true });
  const codes = await page.evaluate(async () => {
    let token;
    const other = await app.connect({ token: async () => token, storage: "other" });
    const note = await other.document(app.RichText, doc.name);
    note.splice("", 0, 0, "a");
    const seen = [];
    for (token of ["wrong", "reader", "writer"]) {
      other.reconnect();
      seen.push(await app.codeOf(() => note.stored()), note.status.readOnly);
    }
    note.uploadWithheld();
    return [...seen, await app.codeOf(() => note.stored())];
  });
  assert.deepEqual(codes, ["denied", false, "readOnly", true, "readOnly", false, "no error"]);
});

test("a token function that fails is reported, and asked again", async () => {
  const page = await open(newName());
  await page.evaluate(async () => {
    const other = await app.connect({ token: () => app.token ?? Promise.reject("no session") });
    app.note = await other.document(app.RichText, doc.name);
  });
  await until(page, () => app.note.status.error?.message.includes("no session"));
  await page.evaluate(() => (app.token = "writer"));
  await until(page, () => app.note.status.online);
});

test("a wrong type, a limit and a closed handle give their codes", async () => {
  const page = await open(newName());
  const codes = await page.evaluate(async () => {
    const wrong = await client.document(app.OrJson, "notes/wrong");
    const seen = [
      await app.codeOf(() => wrong.synced()),
      await app.codeOf(() => client.document(app.OrJson, doc.name)),
      await app.codeOf(() => doc.setPresence("x".repeat(5000))),
      await app.codeOf(() => app.open(`notes/${"x".repeat(5000)}`)),
    ];
    client.disconnect();
    const waiting = doc.synced();
    const calls = [() => waiting, () => client.close(), () => doc.undo(), () => app.open(doc.name)];
    return [...seen, ...(await Promise.all(calls.map(app.codeOf)))].join();
  });
  assert.equal(codes, "wrongType,wrongType,overLimit,overLimit,closed,no error,closed,closed");
});

test("the browser's offline and online events stop and resume the sync", async () => {
  const page = await open(newName());
  await page.context().setOffline(true);
  await until(page, () => doc.status.error?.code, "unavailable");
  await page.evaluate(() => doc.splice("", 0, 0, "a"));
  await page.evaluate(() => {
    window.WebSocket = class extends WebSocket {
      constructor(...values) {
        super(...values);
        app.hasSkippedBackOff ||= window.event?.type === "online";
      }
    };
  });
  await page.context().setOffline(false);
  await until(page, () => app.hasSkippedBackOff);
  await until(page, () => doc.status.stored);
});

test("presence leaves out bytes that are not JSON, and ends with the last handle", async () => {
  const name = newName();
  const [a, b] = [await open(name), await open(name)];
  await rustDevice(name).append("The presence of this device is plain text.");
  await a.evaluate(async () => {
    doc.setPresence({ name: "A" });
    (await app.open(doc.name)).close();
  });
  await until(b, () => [...doc.presence.values()], [{ name: "A" }]);
  await a.evaluate(() => doc.close());
  await until(b, () => doc.presence.size, 0);
});

test("a page in the browser's cache is absent, and present again after Back", async () => {
  const name = newName();
  const [a, b] = [await open(name), await open(name)];
  const send = (type) => document.dispatchEvent(new Event(type));
  await a.evaluate(() => doc.setPresence("A"));
  await until(b, () => doc.presence.size, 1);
  await a.evaluate(send, "freeze");
  await until(b, () => doc.presence.size, 0);
  await a.evaluate(send, "resume");
  await until(b, () => [...doc.presence.values()], ["A"]);
});

test("an application's own struct syncs between an editor and Rust", async () => {
  const name = newName("cards");
  const page = await open(name);
  await page.evaluate(() => app.bind("/body"));
  await page.keyboard.type("green");
  await page.evaluate(() => {
    doc.edit.rate(4);
    doc.splice("/header/title", 0, 0, "Tea");
    return doc.stored();
  });
  await assert.rejects(
    page.evaluate(() => doc.edit.rate(6)),
    /at most 5 stars/,
  );
  await assert.rejects(
    page.evaluate(() => doc.edit.rate("4")),
    /argument `stars`/,
  );
  const guests = { invited: [], banned: [] };
  const card = { header: { title: "Tea" }, body: "green tea", stars: 4, guests };
  assert.deepEqual(await rustDevice(name).append(" tea"), card);
  await until(page, () => [doc.value, view.state.doc.toString()], [card, card.body]);
  const second = async () => (await client.document(app.documentType("Header"), "header")).value;
  await gives(page, second, { title: "" });
});

test("a field with the application's own merge keeps the offline edits of two browsers", async () => {
  const name = newName("cards");
  const a = await open(name, { offline: true });
  const b = await open(name);
  await a.evaluate(() => doc.edit.invite("Ada"));
  await gives(a, () => doc.canUndo, false);
  await b.evaluate(() => {
    doc.edit.ban("Ben");
    return doc.stored();
  });
  await a.evaluate(() => client.reconnect());
  const guests = { invited: ["Ada"], banned: ["Ben"] };
  for (const page of [a, b]) await until(page, () => doc.value.guests, guests);
  await a.evaluate(() => doc.stored());
  assert.deepEqual((await rustDevice(name).append("tea")).guests, guests);
  await reload(a, name, { offline: true });
  await gives(a, () => doc.value.guests, guests);
});
