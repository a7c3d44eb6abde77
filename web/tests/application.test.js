// The application of recipes.md. `APP_SEEDS=0..100` runs a campaign of random sessions in it.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after } from "node:test";
import { createServer } from "vite";
import { web } from "../scripts/cluster.js";
import { config, createProject, html, run, tsc } from "./project.js";
import { cluster, eventually, gives, newName, newPage, test, until } from "./support.js";

const NOTES = 3;
const STEPS = 80;

const read = (path) => readFileSync(join(web, path), "utf8");
const recipes = [...read("recipes.md").matchAll(/```tsx\n\/\/ (\S+)\n(.*?)```/gs)];
const files = {
  ...Object.fromEntries(recipes.map(([, name, source]) => [name, source])),
  "index.html": html("root", "main.jsx"),
  "main.jsx": read("tests/application/main.jsx"),
  "frameworks.test.js": read("tests/application/frameworks.test.js"),
};
const testing = [
  "vitest@4",
  "jsdom@26",
  "@testing-library/react@16",
  "@testing-library/user-event@14",
];
await createProject(files, [...testing, "vue@3"]);
const server = await (await createServer(config)).listen();
after(() => server.close());

const logIn = (page, user) => page.evaluate((args) => app.logIn(...args), [cluster.urls, user]);
const confirmed = (page) => until(page, () => client.unconfirmed(), []);
const button = (page, name, index = 0) => page.getByRole("button", { name }).nth(index);

/** Logs in, creates the notes and opens the first. Another device has them as `app.texts`. */
async function start(user = newName("user")) {
  const page = await newPage();
  await logIn(page, user);
  for (let count = 0; count < NOTES; count += 1) await button(page, "New note").click();
  await button(page, "Open").click();
  await page.waitForSelector(".ql-editor");
  await confirmed(page);
  await page.evaluate(async (urls) => void (app.texts = await app.otherDevice(urls)), cluster.urls);
  return page;
}

test("the recipes pass a strict type check", async () => {
  assert.equal(await tsc("--skipLibCheck"), "");
});

test("component tests run under vitest with jsdom", async () => {
  const options = ["--environment=jsdom", "--reporter=json", "--testTimeout=60000"];
  const report = JSON.parse(await run("node_modules/.bin/vitest", "run", ...options));
  assert.deepEqual([report.numPassedTests, report.numTotalTests], [3, 3]);
});

test("a form action keeps the title, and the editor has one toolbar", async () => {
  const page = await start();
  await page.getByLabel("Title").first().fill("Our plan");
  await page.evaluate(() => {
    const reset = new Promise((done) => addEventListener("reset", () => done()));
    document.forms[0].requestSubmit();
    return reset;
  });
  await page.keyboard.type("!");
  await until(page, () => app.texts[0].doc.value.notes[0].title, "Our plan!");
  assert.equal(await page.locator(".ql-toolbar").count(), 1);
});

test("pictures above the size limit become URLs, as files and in pasted HTML", async () => {
  const page = await start();
  await page.route("**/pictures", (route) => route.fulfill({ body: "/pictures" }));
  await page.click(".ql-editor");
  await page.evaluate(() => {
    const bytes = "A".repeat(2 << 20);
    const [file, markup] = [new DataTransfer(), new DataTransfer()];
    file.items.add(new File([bytes], "photo.png", { type: "image/png" }));
    markup.setData("text/html", `tea<img src="data:image/png;base64,${bytes}">`);
    for (const clipboardData of [file, markup]) {
      document.activeElement.dispatchEvent(new ClipboardEvent("paste", { clipboardData }));
    }
  });
  const picture = { insert: { image: "/pictures" } };
  const body = () => page.evaluate((index) => app.texts[index].doc.value.ops, NOTES);
  await eventually(body, [picture, picture, { insert: "tea\n" }]);
});

test("an iframe appears neither from a paste nor from another writer", async () => {
  const page = await start();
  await page.click(".ql-editor");
  await page.evaluate((index) => {
    const clipboardData = new DataTransfer();
    clipboardData.setData("text/html", 'tea<iframe class="ql-video" src="/pasted"></iframe>');
    document.activeElement.dispatchEvent(new ClipboardEvent("paste", { clipboardData }));
    const { doc } = app.texts[index];
    doc.edit.applyDelta([{ insert: { video: "/written" } }, { insert: "remote" }]);
  }, NOTES);
  await until(page, () => /(?=.*tea)(?=.*remote)/s.test(document.body.textContent));
  assert.equal(await page.locator("iframe, [role=status]").count(), 0);
});

/** A user and another device type characters that occur only once, while the page is disturbed. */
class Session {
  /** The characters that were typed into each title, and then into each body. */
  typed = Array.from({ length: 2 * NOTES }, () => []);
  /** The index of the open note. */
  note = 0;
  #count = 0;

  constructor(page, user, seed) {
    Object.assign(this, { page, user, seed: seed * 7919 + 1 });
  }

  pick(bound) {
    this.seed = (this.seed * 48271) % 2147483647;
    return Math.floor(this.seed / 64) % bound;
  }

  async step() {
    const choice = this.pick(20);
    if (choice < 10) await this.#type();
    else if (choice < 15) await this.#editRemotely();
    else if (choice < 17) await button(this.page, "Open", (this.note = this.pick(NOTES))).click();
    else if (choice < 19) await this.page.evaluate(() => app.remount());
    else await this.#logOutAndIn();
  }

  #newCharacter(text) {
    this.#count += 1;
    this.typed[text].push(String.fromCodePoint(0x4e00 + this.#count));
    return this.typed[text].at(-1);
  }

  async #type() {
    const { page } = this;
    const text = this.pick(2) ? this.pick(NOTES) : NOTES + this.note;
    await (text < NOTES ? page.getByLabel("Title").nth(text) : page.locator(".ql-editor")).focus();
    const disturbances = [
      () => page.evaluate(() => document.forms[0].reset()),
      () => page.evaluate(() => document.forms[0].requestSubmit()),
      () => page.evaluate(() => void (document.activeElement.value = "script")),
      () => page.evaluate(() => app.render()),
      () => page.keyboard.press(["Home", "End", "ArrowLeft"][this.pick(3)]),
      () => page.keyboard.press("Backspace"),
      () => this.#editRemotely(text),
    ];
    for (let count = 0; count < 3; count += 1) {
      await disturbances[this.pick(disturbances.length)]();
      await page.keyboard.type(this.#newCharacter(text));
    }
  }

  #editRemotely(text = this.pick(2 * NOTES)) {
    const insert = ([text, place, character]) => {
      const { doc, pointer } = app.texts[text];
      const position = place % (doc.text(pointer).length + 1);
      doc.splice(pointer, position, position, character);
    };
    return this.page.evaluate(insert, [text, this.pick(100), this.#newCharacter(text)]);
  }

  async #logOutAndIn() {
    const { page } = this;
    await page.waitForSelector("fieldset");
    await confirmed(page);
    await page.evaluate(async () => {
      const erasing = client.erase({ discardEdits: true });
      app.render();
      await erasing;
    });
    await gives(page, () => document.querySelector("fieldset").disabled, true);
    if (this.pick(2)) await page.evaluate(() => app.remount());
    await logIn(page, this.user);
  }
}

const [first, end] = (process.env.APP_SEEDS ?? "0..4").split("..").map(Number);
for (let seed = first; seed < end; seed += 1) {
  test(`the random session ${seed} loses no text, and nothing throws`, async () => {
    const user = newName("user");
    const page = await start(user);
    const session = new Session(page, user, seed);
    for (let step = 0; step < STEPS; step += 1) await session.step();

    await confirmed(page);
    const texts = await page.evaluate(async (urls) => {
      await Promise.all(app.texts.map(({ doc }) => doc.stored()));
      return (await app.otherDevice(urls)).map(({ doc, pointer }) => doc.text(pointer));
    }, cluster.urls);
    const deleted = ["\n", ...(await page.evaluate(() => app.deleted))];
    const kept = (text) => [...text].filter((character) => !deleted.includes(character)).sort();
    assert.deepEqual(texts.map(kept), session.typed.map(kept));

    const titles = () => Array.from(document.querySelectorAll("form input"), ({ value }) => value);
    await until(page, titles, texts.slice(0, NOTES));
    const body = () => document.querySelector(".ql-editor")?.textContent;
    await until(page, body, texts[NOTES + session.note].replaceAll("\n", ""));
  });
}
