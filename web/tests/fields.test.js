// Bound fields in forms and lists: what they write, what their undo reverts, and what they cost.
/* global field */

import assert from "node:assert/strict";
import { gives, newName, open, serveSite, test, until } from "./support.js";

await serveSite();

/** Runs `fill`, and binds the focused `field` to the pointer that it returns. */
async function bound(fill, name = newName("records")) {
  const page = await open(name);
  await page.evaluate(
    (pointer) => {
      window.field = app.bindField(pointer);
      field.focus();
    },
    await page.evaluate(fill),
  );
  await page.keyboard.press("End");
  return page;
}

const plan = () => doc.fillTemplate({ title: app.text("Our plan") }) ?? "/title";
const title = () => [doc.value.title, field.value];
const titles = () => doc.value.items.map(({ title }) => title);

async function undo(page, times = 1) {
  for (let count = 0; count < times; count += 1) await page.keyboard.press("ControlOrMeta+z");
}

test("neither a reset nor a script's value is taken for typing", async () => {
  const page = await bound(plan);
  await page.evaluate(() => field.form.reset());
  await page.keyboard.type("!");
  await gives(page, title, ["Our plan!", "Our plan!"]);

  await page.evaluate(() => void (field.value = "other"));
  await page.keyboard.type("?");
  await page.evaluate(() => void (field.value = "other"));
  await page.keyboard.press("Backspace");
  await gives(page, title, ["Our plan!?", "Our plan!?"]);

  await page.evaluate(() => field.form.reset());
  await until(page, title, ["Our plan!?", "Our plan!?"]);
});

test("a script's input event is shared, except after a reset", async () => {
  const page = await bound(plan);
  await page.evaluate(() => {
    field.blur();
    field.setRangeText("😀");
    field.focus();
    field.dispatchEvent(new Event("input"));
    field.form.reset();
    field.dispatchEvent(new Event("input"));
  });
  await gives(page, title, ["Our plan😀", "Our plan😀"]);
});

test("Ctrl+Z works again once the removal of a text from its array is undone", async () => {
  const page = await bound(() => doc.fillTemplate({ items: [app.text("a")] }) ?? "/items/0");
  await page.keyboard.type("1");
  await page.evaluate(() => doc.edit.remove("/items/0") ?? doc.undo());
  await page.evaluate(() => doc.edit.set("/items", [7]) ?? doc.edit.remove("/items/0"));
  await page.evaluate(() => doc.undo() && doc.undo());
  await undo(page);
  await gives(page, () => doc.value.items, ["a"]);
});

test("a field on a missing key with a slash can be edited and reverted", async () => {
  const page = await bound(() => doc.fillTemplate({ files: {} }) ?? "/files/a~1b");
  await page.keyboard.type("tea cup");
  await undo(page);
  await gives(page, () => [doc.value.files, field.value], [{ "a/b": "tea" }, "tea"]);
});

for (const removed of ["/items", "/items/0"]) {
  test(`Ctrl+Z works again once the removal of ${removed} is undone`, async () => {
    const page = await bound(
      () => doc.fillTemplate({ items: [{ title: app.text("a") }] }) ?? "/items/0/title",
    );
    await page.keyboard.type("1");
    await page.evaluate((pointer) => doc.edit.remove(pointer), removed);
    await undo(page);
    await page.evaluate(() => doc.undo());
    await gives(page, titles, ["a1"]);
    await undo(page);
    await gives(page, titles, ["a"]);
  });
}

test("Ctrl+Z reverts neither the creation of the card nor a step with other fields", async () => {
  const page = await bound(() => doc.edit.set("/card", { title: app.text("") }) ?? "/card/title");
  await page.evaluate(() =>
    doc.change(() => doc.splice("/card/title", 0, 0, "A") ?? doc.edit.set("/card/due", 1)),
  );
  await page.keyboard.type("tea");
  await undo(page, 3);
  await gives(page, () => doc.value, { card: { title: "A", due: 1 } });
  await gives(page, () => doc.undo() && doc.value, { card: { title: "" } });
});

test("Ctrl+Z works after a redo of the card's creation and of the typing in it", async () => {
  const page = await bound(() => doc.edit.set("/card", { title: app.text("") }) ?? "/card/title");
  await page.keyboard.type("t");
  await gives(page, () => doc.undo() && doc.undo() && doc.redo() && doc.redo() && field.value, "t");
  await undo(page);
  await gives(page, () => doc.value, { card: { title: "" } });
});

test("CodeMirror binds a missing key, null, and an item that has been removed", async () => {
  const page = await open(newName("records"));
  await page.evaluate(() => doc.fillTemplate({ items: [{ id: "a" }, { id: "b", title: null }] }));
  for (const id of ["a", "b", "removed"]) {
    await page.evaluate((id) => void app.bind(`/items/id=${id}/title`), id);
    if (id !== "removed") await page.keyboard.type(id);
  }
  await gives(page, titles, ["a", "b"]);
});

test("a reset between the end of a binding and its renewal is reverted at once", async () => {
  const page = await bound(plan);
  const shown = await page.evaluate(async () => {
    app.bindInput(field, doc, "/title")();
    field.form.reset();
    app.bindInput(field, doc, "/title");
    await Promise.resolve();
    return field.value;
  });
  assert.equal(shown, "Our plan");
});

test("binding a field again ends its earlier binding", async () => {
  const page = await bound(plan);
  await page.evaluate(() => void app.bindInput(field, doc, "/other"));
  await page.keyboard.type("x");
  await gives(page, () => doc.value, { other: "x", title: "Our plan" });
});

test("Ctrl+Z in a readonly field changes nothing", async () => {
  const page = await bound(plan);
  await page.keyboard.type("s");
  await page.evaluate(() => void (field.readOnly = true));
  await undo(page);
  await gives(page, title, ["Our plans", "Our plans"]);
});

test("Ctrl+Z follows its item to another index", async () => {
  const page = await bound(
    () => doc.fillTemplate({ items: [{ title: app.text("a") }] }) ?? "/items/0/title",
  );
  await page.keyboard.type("1");
  await page.evaluate(() =>
    doc.change(() => doc.edit.insert("/items", 0, { title: app.text("b") }), "skip"),
  );
  await undo(page);
  await gives(page, titles, ["b", "a1"]);
  await page.evaluate(() => app.bindField("/items/1/title").focus());
  await undo(page);
  await gives(page, titles, ["b", "a"]);
});

for (const type of ["records", "lists"]) {
  for (const start of [undefined, null, "Plan"]) {
    test(`two users can type into the value ${start} in ${type}, and both versions stay`, async () => {
      const name = newName(type);
      const fill = `doc.fillTemplate(${JSON.stringify({ items: [{ id: "a", title: start }] })}) ?? "/items/0/title"`;
      const pages = [await bound(fill, name), await bound(fill, name)];
      for (const page of pages) await page.evaluate(() => client.disconnect());
      for (const [index, page] of pages.entries()) {
        await page.keyboard.type(`${index} x`);
        await undo(page);
        await gives(page, titles, [`${start ?? ""}${index}`]);
      }
      for (const page of pages) await page.evaluate(() => client.reconnect());
      const versions = [0, 1].map((index) => `${start ?? ""}${index}`);
      for (const page of pages)
        await until(page, () => field.value.split(/(?<=\d)/).sort(), versions);
    });
  }
}

test("the title of a copied card can be edited and reverted", async () => {
  const page = await bound(() => {
    const original = doc.edit.addNode(null, { title: app.text("Plan") });
    return `/nodes/${doc.edit.addNode(null, doc.value.nodes[original].value)}/value/title`;
  }, newName("boards"));
  const cards = () => doc.value.roots.map((id) => doc.value.nodes[id].value.title);
  await page.keyboard.type(" B");
  await gives(page, cards, ["Plan", "Plan B"]);
  await undo(page, 2);
  await gives(page, cards, ["Plan", "Plan"]);
});

test("a key, a tick and an insertion call the document as often for 500 fields as for one", async () => {
  const costs = [];
  for (const count of [1, 500]) {
    const page = await open(newName("records"), { offline: true });
    await page.evaluate((count) => {
      doc.fillTemplate({
        items: Array.from({ length: 500 }, (_, id) => ({ id, title: app.text("a") })),
      });
      for (let id = 500 - count; id < 500; id += 1)
        window.field = app.bindField(`/items/id=${id}/title`);
      // The browser decides how often it reports a selection.
      addEventListener("selectionchange", (event) => event.stopPropagation(), { capture: true });
      field.focus();
      app.countCalls();
    }, count);
    await page.keyboard.type("x");
    await page.evaluate(
      () => doc.edit.set("/items/7/done", true) ?? doc.edit.insert("/items", 0, {}),
    );
    await page.keyboard.type("y");
    costs.push(await page.evaluate(() => app.cost.calls));
    await gives(page, () => doc.value.items[500].title, "xya");
  }
  assert.equal(costs[1], costs[0]);
});

for (const [editor, bind] of [
  ["Quill", () => app.bindQuill()],
  ["CodeMirror", () => app.bind("")],
  ["a textarea", () => app.bindField("", "textarea").focus()],
]) {
  test(`an edit of 100,000 characters in ${editor} takes few of them from the document or into a diff`, async () => {
    const page = await open(newName(), { offline: true });
    await page.evaluate(() => doc.fillTemplate(`${"tea ".repeat(25)}\n`.repeat(1000)));
    await page.evaluate(bind);
    await page.evaluate(() => app.countCalls());
    await page.keyboard.type("x");
    await page.evaluate(() => doc.splice("", 50_000, 50_001, "y"));
    const { characters } = await page.evaluate(() => app.cost);
    assert.ok(characters > 0 && characters < 5000, `${characters} characters`);
  });
}

test("fields show what their pointers name, through random changes of nested lists", async () => {
  const page = await open(newName("records"), { offline: true });
  const wrong = await page.evaluate(async () => {
    let seed = 1;
    let count = 0;
    const pick = (bound) => (seed = (seed * 48271) % 2147483647) % bound;
    const token = () => (pick(2) ? pick(4) : `id=${pick(6)}`);
    const list = () => (pick(2) ? "/items" : `/items/${token()}/items`);
    const item = () => `${list()}/${token()}`;
    const word = () => `${(count += 1)} `;
    const record = () => ({ id: pick(6), title: app.text(word()), items: [] });
    const edits = [
      () => doc.edit.insert(list(), pick(3), record()),
      () => doc.edit.moveItem(item(), pick(4)),
      () => doc.edit.remove(item()),
      () => doc.edit.set(item(), record()),
      () => doc.edit.set(`${item()}/id`, pick(6)),
      () => doc.splice(`${item()}/title`, 0, 0, word()),
      () => doc.undo(),
    ];
    const attempt = (call) => {
      try {
        return call();
      } catch (error) {
        if (error.code !== "invalidArgument") throw error;
      }
    };

    doc.fillTemplate({ items: [] });
    const pointers = Array.from({ length: 40 }, () => `${item()}/title`);
    const fields = pointers.map((pointer) => app.bindField(pointer));
    const isWrong = (pointer, index) =>
      fields[index].value !== (attempt(() => doc.text(pointer)) ?? "");
    const versions = [];
    for (let round = 0; round < 600; round += 1) {
      if (round % 10 === 0) versions.push(doc.save());
      if (round % 50 === 49) doc.restoreVersion(versions.at(-1 - pick(4)));
      else attempt(edits[pick(edits.length)]);
      if (pointers.some(isWrong)) return [round, pointers.find(isWrong), doc.value];
    }
  });
  assert.equal(wrong, undefined);
});
