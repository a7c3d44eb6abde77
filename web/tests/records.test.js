// `recordJson`, `tree`, and the value that a user interface reads.

import assert from "node:assert/strict";
import { gives, newName, open, serveSite, test, until } from "./support.js";

await serveSite();

/** Returns two devices that have run `prepare`, and are offline. */
async function devices(prefix, prepare) {
  const name = newName(prefix);
  const pages = [await open(name), await open(name)];
  for (const page of pages) {
    await page.evaluate(prepare);
    await page.evaluate(() => client.disconnect());
  }
  return pages;
}

const reconnect = (pages) => Promise.all(pages.map((it) => it.evaluate(() => client.reconnect())));

test("a removed card is gone, and returns whole with the concurrent edits", async () => {
  const [a, b] = await devices("records", () =>
    doc.fillTemplate({ todo: [{ id: "a", title: app.text("Plan"), urgent: false }] }),
  );
  await a.evaluate(() => {
    doc.edit.setText("/todo/id=a/title", "Our Plan");
    doc.edit.remove("/todo/id=a");
  });
  await b.evaluate(() => {
    doc.edit.set("/todo/id=a/urgent", true);
    doc.splice("/todo/id=a/title", 4, 4, " B");
  });
  await reconnect([a, b]);
  await until(b, () => doc.value, { todo: [] });
  await a.evaluate(() => doc.undo());
  const todo = [{ id: "a", title: "Our Plan B", urgent: true }];
  for (const page of [a, b]) await until(page, () => doc.value, { todo });
});

test("a card that two users move and tick is one ticked card", async () => {
  const [a, b] = await devices("boards", () => {
    doc.fillTemplate([
      { value: {}, children: [{ value: { urgent: false } }] },
      { value: {} },
      { value: {} },
    ]);
    [app.card] = doc.value.nodes[doc.value.roots[0]].children;
  });
  await a.evaluate(() => doc.edit.moveNode(app.card, doc.value.roots[1]));
  await b.evaluate(() => {
    doc.edit.set(`/nodes/${app.card}/value/urgent`, true);
    doc.edit.moveNode(app.card, doc.value.roots[2]);
  });
  await reconnect([a, b]);
  await b.evaluate(() => doc.stored());
  await a.evaluate(() => doc.stored().then(() => doc.refresh()));
  const value = await a.evaluate(() => doc.value);
  await until(b, () => doc.value, value);
  const cards = value.roots.flatMap((id) => value.nodes[id].children);
  assert.deepEqual(
    cards.map((id) => value.nodes[id].value),
    [{ urgent: true }],
  );
});

test("a refused edit of a tree names its cause, and changes nothing", async () => {
  const page = await open(newName("boards"));
  const { messages, isSame } = await page.evaluate(() => {
    const id = doc.edit.addNode(null, { title: "a" });
    const before = doc.value;
    const messages = [
      () => doc.edit.addNode(id, 7),
      () => doc.edit.addNode(undefined, {}),
      () => doc.edit.moveNode(id, id),
      () => doc.edit.removeNode("1.1"),
      () => doc.edit.set("/title", "b"),
      () => doc.splice(`/nodes/${id}/value/title`, 0, 0, "b"),
    ].map((edit) => {
      try {
        edit();
      } catch (error) {
        return `${error.code}: ${error.message}`;
      }
    });
    return { messages, isSame: doc.value === before };
  });
  const causes = [
    "object",
    "undefined",
    "own subtree",
    "no node",
    "/nodes/ID/value",
    "a plain string",
  ];
  causes.forEach((it, index) => assert.match(messages[index], RegExp(`^invalidArgument: .*${it}`)));
  assert.ok(isSame);
});

test("after a tick of one of 5,000 cards, the others remain the same objects", async () => {
  const page = await open(newName("records"), { offline: true });
  const changed = await page.evaluate(() => {
    const card = (_, id) => ({ id, urgent: false });
    doc.edit.set("", { cards: Array.from({ length: 5000 }, card), done: [] });
    const before = doc.value;
    doc.edit.set("/cards/id=77/urgent", true);
    const cards = doc.value.cards.filter((it, index) => it !== before.cards[index]);
    return [cards, doc.value.done === before.done, before.cards[77].urgent];
  });
  assert.deepEqual(changed, [[{ id: 77, urgent: true }], true, false]);
});

for (const prefix of ["lists", "records", "boards"]) {
  test(`after random edits in ${prefix}, the value equals that of a new device`, async () => {
    const name = newName(prefix);
    const page = await open(name);
    const json = await page.evaluate(async () => {
      let seed = 1;
      const pick = (items) => items[(seed = (seed * 48271) % 2147483647) % items.length];
      const isFrozen = (it) =>
        Object.isFrozen(it) && (typeof it !== "object" || Object.values(it ?? {}).every(isFrozen));
      const content = { list: [1, {}, 3] };
      if (doc.edit.addNode) doc.edit.addNode(null, content);
      else doc.edit.set("", content);
      for (let round = 0; round < 600; round += 1) {
        const ids = Object.keys(doc.value?.nodes ?? {});
        const at = doc.edit.addNode ? `/nodes/${pick(ids)}/value` : "";
        const key = `${at}/${pick(["b", "a~1~0", "__proto__", "7", "list/1/x"])}`;
        const edits = [
          () => doc.edit.set(key, pick([null, round, { z: round, y: [] }])),
          () => doc.edit.setText(key, pick(["🍵 tea", "🍵 green tea", ""])),
          () => doc.edit.remove(pick([key, `${at}/list/2`])),
          () => doc.edit.insert(`${at}/list`, 2, { round }),
          () => doc.edit.moveItem?.(`${at}/list/0`, 2) ?? doc.edit.move?.("/list", 0, 2),
          () => doc.edit.addNode?.(pick([null, ...ids]), content, 0),
          () => doc.edit.moveNode?.(pick(ids), pick([null, ...ids])),
          () => ids.length > 5 && doc.edit.removeNode(pick(ids)),
          () => round > 20 && doc.undo(),
        ];
        for (let count = pick([1, 1, 3]); count > 0; count -= 1) await app.codeOf(pick(edits));
        if (!isFrozen(doc.value)) throw Error(`round ${round} is not frozen`);
      }
      await doc.stored();
      return JSON.stringify(doc.value);
    });
    assert.ok(json.length > 100);
    await gives(await open(name), () => JSON.stringify(doc.value), json);
  });
}

test("a subscriber runs before an edit returns, once for a group, and can edit", async () => {
  const page = await open(newName("records"), { offline: true });
  const seen = await page.evaluate(() => {
    const seen = [];
    const { subscribe } = doc;
    const stop = subscribe(() => {
      seen.push(JSON.stringify(doc.value));
      if (doc.value.b && !doc.value.c) doc.edit.set("/c", 3);
    });
    doc.edit.set("/a", 1);
    seen.push("group");
    doc.change(() => ["/a", "/b"].forEach((key) => doc.edit.set(key, 2)));
    stop();
    doc.edit.set("/a", 4);
    return seen;
  });
  assert.deepEqual(seen, ['{"a":1}', "group", '{"a":2,"b":2}', '{"a":2,"b":2,"c":3}']);
});

test("an editor follows a text whose item is selected by ID", async () => {
  const page = await open(newName("records"));
  await page.evaluate(() => {
    doc.edit.set("/todo", [{ id: "a", title: app.text("Plan") }]);
    app.bind("/todo/id=a/title");
    doc.edit.insert("/todo", 0, { id: "b" });
    doc.splice("/todo/1/title", 4, 4, " B");
  });
  await page.keyboard.press("Home");
  await page.keyboard.type("x");
  await until(page, () => [view.state.doc.toString(), doc.value.todo[1].title], [
    "xPlan B",
    "xPlan B",
  ]);
  await page.keyboard.press("ControlOrMeta+z");
  await until(page, () => view.state.doc.toString(), "Plan B");
});

test("an editor follows the text of a node, whose ID can be escaped or not", async () => {
  const page = await open(newName("boards"));
  await page.evaluate(() => {
    const id = doc.edit.addNode(null, { title: app.text("Plan") });
    app.bind(`/nodes/${id}/value/title`);
    doc.splice(`/nodes/${id.replace("~", "~0")}/value/title`, 4, 4, " B");
  });
  await until(page, () => view.state.doc.toString(), "Plan B");
});

test("the caret of an input stays in place through a change on both sides of it", async () => {
  const page = await open(newName("records"));
  await page.evaluate(() => {
    doc.edit.setText("/title", "hello");
    app.bindInput(document.body.appendChild(document.createElement("input")), doc, "/title");
  });
  await page.locator("input").press("End");
  await page.keyboard.type(" world");
  await page.keyboard.press("ControlOrMeta+ArrowLeft");
  await page.keyboard.type("big");
  await page.evaluate(() => doc.edit.setText("/title", "Xhello bigworldY"));
  await page.keyboard.type(" ");
  await gives(page, () => doc.value.title, "Xhello big worldY");
});

test("a version that two devices restore has its card once", async () => {
  const pages = await devices("records", () => {
    doc.fillTemplate({ todo: [{ title: app.text("Plan") }] });
    app.version = doc.save();
  });
  const value = { todo: [{ title: "Plan" }] };
  for (const page of pages) {
    await page.evaluate(() => doc.edit.remove("/todo/0"));
    await gives(page, () => doc.valueAt(app.version), value);
    await gives(page, () => doc.compare(app.version).map((it) => it.action), ["removeItem"]);
    await assert.rejects(
      page.evaluate(() => doc.restoreVersion("x")),
      /Uint8Array/,
    );
    await page.evaluate(() => doc.restoreVersion(app.version));
  }
  await reconnect(pages);
  for (const page of pages) await page.evaluate(() => doc.stored());
  for (const page of pages) await gives(page, () => doc.refresh().then(() => doc.value), value);
});
