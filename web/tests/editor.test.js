import assert from "node:assert/strict";
import {
  errors,
  eventually,
  gives,
  newName,
  open,
  rustDevice,
  serveSite,
  test,
  until,
} from "./support.js";

await serveSite();

async function editors(name = newName(), pointer = "") {
  const pages = [await open(name), await open(name)];
  for (const page of pages) await page.evaluate((it) => app.bind((app.pointer = it)), pointer);
  return pages;
}

async function show(pages, text) {
  const read = () => [view.state.doc.toString(), doc.text(app.pointer)];
  for (const page of pages) await until(page, read, [text, text]);
}

for (const [prefix, pointer] of [
  ["notes", ""],
  ["lists", "/body"],
]) {
  test(`Ctrl+Z in the default set-up removes only the user's own typing in ${prefix}`, async () => {
    const [a, b] = await editors(newName(prefix), pointer);
    await a.evaluate(
      () =>
        void (Date.now = (
          (now) => () =>
            now
        )(Date.now())),
    );
    await a.keyboard.type("mine");
    await show([b], "mine");
    await b.keyboard.press("End");
    await b.keyboard.type(" theirs");
    await show([a], "mine theirs");
    await gives(a, () => app.commands.undoDepth(view.state), 0);
    await a.keyboard.press("ControlOrMeta+z");
    await show([a, b], " theirs");
    await a.keyboard.press("ControlOrMeta+z");
    await a.keyboard.press("ControlOrMeta+Shift+Z");
    await show([a, b], "mine theirs");
  });
}

test("undo restores the selections that a deletion had", async () => {
  const [a] = await editors();
  await a.evaluate(() => {
    doc.fillTemplate("one two three");
  });
  await show([a], "one two three");
  const ranges = [
    { anchor: 0, head: 3 },
    { anchor: 13, head: 8 },
  ];
  await a.evaluate((ranges) => {
    view.dispatch({ selection: view.state.selection.constructor.fromJSON({ ranges, main: 1 }) });
  }, ranges);
  await a.keyboard.press("Backspace");
  await show([a], " two ");
  await a.keyboard.press("ControlOrMeta+z");
  await show([a], "one two three");
  await gives(a, () => view.state.selection.toJSON(), { ranges, main: 1 });
});

test("Ctrl+Z in an editor leaves the edits of other fields", async () => {
  const [a] = await editors(newName("lists"), "/body");
  await a.keyboard.type("x");
  await a.evaluate(() => doc.edit.set("/stars", 4));
  await a.keyboard.press("ControlOrMeta+z");
  await a.keyboard.press("ControlOrMeta+z");
  await until(a, () => [view.state.doc.toString(), doc.value.stars], ["", 4]);
  await a.keyboard.press("ControlOrMeta+Shift+Z");
  await until(a, () => doc.value, { body: "x", stars: 4 });
});

test("a composition survives a remote edit of its line, and is one undo step", async () => {
  const [a, b] = await editors();
  await a.keyboard.type("tea");
  await show([b], "tea");
  await a.evaluate(() => {
    app.starts = 0;
    addEventListener("compositionstart", () => (app.starts += 1));
  });
  const session = await a.context().newCDPSession(a);
  const compose = (text) =>
    session.send("Input.imeSetComposition", {
      text,
      selectionStart: text.length,
      selectionEnd: text.length,
    });
  await compose("に");
  await show([b], "teaに");
  await b.keyboard.type("hot ");
  await until(a, () => doc.text(), "hot teaに");
  // The user thinks for a minute.
  await a.evaluate(
    () =>
      void (Date.now = (
        (now) => () =>
          now() + 60_000
      )(Date.now)),
  );
  await compose("にほ");
  await compose("にほん");
  await session.send("Input.insertText", { text: "日本" });
  await show([a, b], "hot tea日本");
  await gives(a, () => app.starts, 1);
  await a.keyboard.press("ControlOrMeta+z");
  await show([a, b], "hot tea");
});

test("after Rust writes CR LF, the editor and the document agree on positions", async () => {
  const name = newName();
  const early = await editors(name);
  await rustDevice(name).append("a\r\nb");
  const [late] = await editors(name);
  await late.keyboard.press("ControlOrMeta+End");
  await late.keyboard.type("c");
  await late.keyboard.press("ControlOrMeta+Home");
  await late.keyboard.type("x");
  await show([...early, late], "xa\r\nbc");
});

test("edits from a listener and during an editor's update cause no echo or nesting", async () => {
  const page = await open(newName());
  await page.evaluate(() => {
    const duringUpdate = app.EditorView.decorations.of(() => {
      if (doc.text() === "a") doc.splice("", 0, 0, "<");
      return app.Decoration.none;
    });
    app.bind("", duringUpdate);
    doc.on("change", () => doc.text() === "<a" && doc.splice("", 2, 2, ">"));
  });
  await page.keyboard.type("a");
  await show([page], "<a>");
});

test("random edits of two editors and their document in one task end equal", async () => {
  const [a, b] = await editors();
  const text = await a.evaluate(async () => {
    const views = [view, app.bind("") ?? view];
    let seed = 1;
    const pick = (count) => (seed = (seed * 48271) % 2147483647) % count;
    for (let round = 0; round < 600; round += 1) {
      const editor = views[pick(3)];
      const { length } = editor?.state.doc ?? doc.text();
      const [from, insert] = [pick(length + 1), ["", "ab", "c\n", "\r\nd"][pick(4)]];
      const to = Math.min(length, from + pick(3));
      if (editor)
        editor.dispatch({
          changes: [
            { from, to, insert },
            { from: length, insert },
          ],
        });
      else if (pick(4)) doc.splice("", from, to, insert);
      else doc.undo();
      if (pick(4)) continue;
      await Promise.resolve();
      if (views.some((it) => it.state.doc.toString() !== doc.text())) throw Error(`round ${round}`);
    }
    return doc.text();
  });
  await show([a, b], text);
});

test("an editor's lone surrogate is replaced, and its split of a pair is reverted", async () => {
  const [a, b] = await editors();
  await a.evaluate(() => view.dispatch({ changes: { from: 0, insert: "😀\ud83d" } }));
  await show([a, b], "😀\ufffd");
  await a.evaluate(() => view.dispatch({ changes: { from: 1, insert: "x" } }));
  await show([a, b], "😀\ufffd");
  await eventually(() => errors.length, 1);
  assert.match(errors.pop(), /refused an edit/);
});

test("an editor follows its pointer when a container changes", async () => {
  const [a, b] = await editors(newName("lists"), "/0");
  await b.evaluate(() => {
    doc.edit.set("", []);
    for (const text of ["first", "second"]) doc.edit.setText("/-", text);
  });
  await show([a, b], "first");
  await b.evaluate(() => doc.edit.remove("/0"));
  await show([a, b], "second");
});

test("a remote selection follows edits, and goes with its editor", async () => {
  const [a, b] = await editors();
  await a.keyboard.insertText("😀 green tea");
  await a.evaluate(() => view.dispatch({ selection: { anchor: 3, head: 8 } }));
  const selected = () => document.querySelector(".cm-remoteSelection")?.textContent ?? null;
  await until(b, selected, "green");
  await b.keyboard.type("hot ");
  await gives(b, selected, "green");
  await a.evaluate(() => view.destroy());
  await until(b, selected, null);
});

test("malformed presence breaks no editor, and a colour cannot carry CSS", async () => {
  const name = newName();
  const [[a], b] = [await editors(name), await open(name)];
  await b.evaluate(() => doc.splice("", 0, 0, "tea"));
  const [anchor, head] = await b.evaluate(() => [doc.cursor("", 0), doc.cursor("", 2)]);
  const numbers = ["0", "18446744073709551615"].map((it) => head.replace(/\b\d\b/, it));
  const values = [
    7,
    [],
    { selection: null },
    ...[7, "{", "{}", ...numbers].map((head) => ({ selection: { pointer: "", anchor, head } })),
    { name: {}, color: "red; position: fixed;", selection: { pointer: "", anchor, head } },
  ];
  for (const value of values) {
    await b.evaluate((it) => doc.setPresence(it), value);
    const has = (json) => [...doc.presence.values()].some((it) => JSON.stringify(it) === json);
    await a.waitForFunction(has, JSON.stringify(value));
  }
  assert.equal(await a.textContent(".cm-remoteSelection"), "te");
  assert.equal(await a.locator('.cm-content [style*="fixed"]').count(), 0);
});

test("an edit that replaces one half of a surrogate pair reaches the document", async () => {
  const [a, b] = await editors();
  await a.keyboard.insertText("😀");
  await a.evaluate(() => view.dispatch({ changes: { from: 1, to: 2, insert: "\ude01" } }));
  await show([a, b], "😁");
  await a.evaluate(() => view.dispatch({ changes: { from: 0, to: 1, insert: "\ud83c" } }));
  await show([a, b], "🈁");
});

test("a closed handle reports that it is closed, and its editor takes no typing", async () => {
  const page = await open(newName());
  await page.evaluate(() => app.bind(""));
  await page.keyboard.type("a");
  await page.evaluate(() => client.close());
  await page.keyboard.type("b");
  await gives(page, () => view.state.doc.toString(), "a");
  await gives(page, () => [doc.status.online, doc.status.error.code], [false, "closed"]);
});

test("typing in an editor turns a plain JSON string into a text", async () => {
  const [a, b] = await editors(newName("lists"), "/body");
  await b.evaluate(() => doc.edit.set("/body", "😀 hello"));
  await show([a, b], "😀 hello");
  await a.keyboard.press("End");
  await a.keyboard.type("!");
  await show([a, b], "😀 hello!");
});

test("the value and an editor stay current while patches fail, and afterwards", async () => {
  const page = await open(newName("cards"));
  await page.evaluate(() => {
    app.bind((app.pointer = "/body"));
    const { prototype } = app.cards.CrdtContent;
    const { call } = prototype;
    prototype.call = function (method, json) {
      if (method !== "patches") return call.call(this, method, json);
      prototype.call = call;
      throw "a value has no JSON form";
    };
    doc.splice("/body", 0, doc.value.body.length, "a");
  });
  await show([page], "a");
  await gives(page, () => [doc.value.body, doc.status.error.code], ["a", "incompatible"]);
  await page.evaluate(() => doc.splice("/body", 1, 1, "b"));
  await show([page], "ab");
  await gives(page, () => doc.status.error, null);
});
