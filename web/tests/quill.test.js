// `QUILL_SEEDS=0..1000` runs a campaign of concurrent histories.

import assert from "node:assert/strict";
import {
  errors,
  eventually,
  gives,
  newName,
  newPage,
  open,
  rustDevice,
  serveSite,
  test,
  until,
} from "./support.js";

await serveSite();

async function editors(name = newName(), template = "\n", options = {}) {
  const pages = [await open(name), await open(name)];
  for (const page of pages) {
    await page.evaluate(
      ([template, options]) => {
        doc.fillTemplate(template);
        app.bindQuill(options);
      },
      [template, options],
    );
  }
  return pages;
}

async function show(pages, ops) {
  const read = () => [quill.getContents().ops, doc.value.ops];
  for (const page of pages) await until(page, read, [ops, ops]);
}

/** Runs one function in each page while both are offline. */
async function concurrently(pages, ...edits) {
  for (const [index, page] of pages.entries()) {
    await page.evaluate(() => client.disconnect());
    await page.evaluate(edits[index]);
  }
  for (const page of pages) await page.evaluate(() => client.reconnect());
}

const [first, end] = (process.env.QUILL_SEEDS ?? "0..100").split("..").map(Number);
for (let start = first; start < end; start += 100) {
  test(`concurrent histories from seed ${start} on break no rule`, async () => {
    const page = await newPage();
    for (let seed = start; seed < Math.min(end, start + 100); seed += 1) {
      const broken = await page.evaluate((it) => app.playHistory(it), seed);
      assert.equal(broken, undefined, `QUILL_SEEDS=${seed}..${seed + 1}: ${broken}`);
    }
  });
}

for (const [bug, rule] of [
  ["patchesOnly", "an editor equals its document"],
  ["formatsAfterwards", "text has only formats that someone gave it"],
]) {
  test(`a planted bug breaks the rule that ${rule}`, async () => {
    const page = await newPage();
    let broken;
    for (let seed = 1; seed < 200 && broken !== rule; seed += 1) {
      broken = (await page.evaluate((it) => app.playHistory(...it), [seed, bug]))?.[0];
    }
    assert.equal(broken, rule);
    errors.length = 0;
  });
}

test("a line can be formatted after two users have deleted one line feed each", async () => {
  const [a, b] = await editors(newName(), "a\n\n");
  await concurrently(
    [a, b],
    () => void quill.deleteText(1, 1, "user"),
    () => doc.splice("", 2, 3),
  );
  for (const page of [a, b]) await until(page, () => [doc.text(), quill.getText()], ["a", "a\n"]);
  await a.evaluate(() => void quill.formatLine(0, 1, "header", 1, "user"));
  await show([a, b], [{ insert: "a" }, { insert: "\n", attributes: { header: 1 } }]);
});

test("after Rust writes CR LF, the editor and the document agree on positions", async () => {
  const name = newName();
  const [a] = await editors(name, "");
  await rustDevice(name).append("a\r\nb");
  await until(a, () => quill.getText(), "a\u200b\nb\n");
  await a.keyboard.press("ControlOrMeta+End");
  await a.keyboard.type("c");
  await until(a, () => doc.text(), "a\r\nbc\n");
});

test("formats and embeds that an editor does not know stay in the document", async () => {
  const [a] = await editors(newName(), "\n", { formats: ["bold"] });
  const unknown = [{ insert: { chart: 1 } }, { insert: "x", attributes: { italic: true } }];
  await a.evaluate((it) => doc.edit.applyDelta(it), unknown);
  await gives(a, () => quill.getContents().ops, [{ insert: "\ufffcx\n" }]);
  await a.keyboard.press("End");
  await a.keyboard.type("y");
  await until(a, () => doc.value.ops, [...unknown, { insert: "y\n" }]);
});

test("another writer's video appears only in an editor that lists the format", async () => {
  for (const [options, frames] of [
    [{}, 0],
    [{ formats: ["video"] }, 1],
  ]) {
    const [a, b] = await editors(newName(), "\n", options);
    await a.evaluate(() => doc.edit.applyDelta([{ insert: { video: "/none" } }, { insert: "x" }]));
    await until(b, () => quill.getText().includes("x"));
    assert.equal(await b.locator("iframe").count(), frames);
  }
});

test("a formula without KaTeX and a senseless format leave the other formats", async () => {
  const [a] = await editors();
  const bold = { insert: "x", attributes: { bold: true } };
  const senseless = { insert: "y", attributes: { text: true } };
  await a.evaluate(
    (it) => doc.edit.applyDelta(it),
    [{ insert: { formula: "e" } }, bold, senseless],
  );
  await gives(a, () => quill.getContents().ops, [{ insert: "\ufffc" }, bold, { insert: "y\n" }]);
});

test("Ctrl+Z removes only the user's own typing, and the caret stays through remote edits", async () => {
  const [a, b] = await editors();
  await a.evaluate(() => void (Date.now = () => 1e12));
  await a.keyboard.type("mine");
  await show([b], [{ insert: "mine\n" }]);
  await b.keyboard.press("Home");
  await b.keyboard.type("theirs ");
  await show([a], [{ insert: "theirs mine\n" }]);
  await a.keyboard.type("!");
  await show([b], [{ insert: "theirs mine!\n" }]);
  await a.keyboard.press("ControlOrMeta+z");
  await show([a, b], [{ insert: "theirs \n" }]);
  await a.keyboard.press("ControlOrMeta+Shift+Z");
  await show([a, b], [{ insert: "theirs mine!\n" }]);
  await gives(a, () => quill.getSelection().index, 12);
});

test("a composition survives a remote edit of its line", async () => {
  const [a, b] = await editors();
  await a.keyboard.type("tea");
  await show([b], [{ insert: "tea\n" }]);
  const session = await a.context().newCDPSession(a);
  await session.send("Input.imeSetComposition", { text: "に", selectionStart: 1, selectionEnd: 1 });
  await b.evaluate(() => doc.splice("", 0, 0, "hot "));
  await until(a, () => doc.text(), "hot tea\n");
  await session.send("Input.insertText", { text: "日本" });
  await show([a, b], [{ insert: "hot tea日本\n" }]);
});

test("an editor shows the selection of another until that one is unbound", async () => {
  const [a, b] = await editors(newName(), "tea\nmilk\n");
  await a.evaluate(() => {
    doc.updatePresence({ name: "<b>Ada</b>", color: "#2563eb" });
    quill.setSelection(1, 5, "user");
  });
  await eventually(() => b.locator(".ql-remote-selection").count(), 2);
  assert.equal(await b.textContent(".ql-remote-cursor"), "<b>Ada</b>");
  await a.evaluate(() => app.unbind());
  await eventually(() => b.locator(".ql-remote-cursor").count(), 0);
});

test("a reader's editor is disabled, and reverts an edit through its API", async () => {
  const page = await open(newName(), { token: "reader" });
  await page.evaluate(() => app.bindQuill());
  await gives(page, () => quill.isEnabled(), false);
  await page.evaluate(() => void quill.insertText(0, "x"));
  await until(page, () => [quill.getText(), doc.text()], ["\n", ""]);
  await eventually(() => errors.length, 1);
  assert.match(errors.pop(), /allows only reading/);
});

test("binding a used editor to another note computes no diff of the two", async () => {
  const page = await open(newName(), { offline: true });
  const result = await page.evaluate(async (name) => {
    doc.fillTemplate("tea with milk\n".repeat(1500));
    app.bindQuill();
    app.unbind();
    const other = await app.open(name);
    other.fillTemplate("black coffee\n".repeat(1500));
    const { ops } = other.value;
    app.countCalls();
    app.bindEditor(quill, other);
    return [app.cost.characters < 1000, quill.getText() === ops[0].insert];
  }, newName());
  assert.deepEqual(result, [true, true]);
});

for (const [userOnly, clears] of [
  [true, true],
  [true, false],
  [false, true],
  [false, false],
]) {
  test(`undo works as in plain Quill, with userOnly ${userOnly} and clear ${clears}`, async () => {
    const page = await open(newName());
    const [bound, plain] = await page.evaluate(
      ([userOnly, clears]) => {
        const options = { modules: { history: { userOnly, delay: 0 } } };
        app.bindQuill(options);
        const unbound = new quill.constructor(
          document.body.appendChild(document.createElement("div")),
          options,
        );
        return [quill, unbound].map((editor) => {
          editor.setText("loaded\n");
          if (clears) editor.history.clear();
          for (const letter of "ab") editor.insertText(0, letter, "user");
          return ["undo", "undo", "undo", "redo"].map(
            (move) => editor.history[move]() ?? editor.getText(),
          );
        });
      },
      [userOnly, clears],
    );
    assert.deepEqual(bound, plain);
  });
}
