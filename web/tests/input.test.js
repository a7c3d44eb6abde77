// `bindInput`, with real keys and a real input method.
/* global field */

import assert from "node:assert/strict";
import { errors, eventually, gives, newName, open, serveSite, test, until } from "./support.js";

await serveSite();

/** Opens a page whose focused `field` shows the text "/title", with the caret at `caret`. */
async function bound(text, caret, { name = newName("records"), tag = "input", before } = {}) {
  const page = await open(name);
  await page.evaluate(
    ([text, tag]) => {
      doc.change(() => doc.edit.setText("/title", text), "skip");
      window.field = document.body.appendChild(document.createElement(tag));
    },
    [text, tag],
  );
  if (before) await page.evaluate(before);
  await page.evaluate(() => {
    app.unbind = app.bindInput(field, doc, "/title");
    field.focus();
  });
  await select(page, caret, caret);
  return page;
}

/** Returns a bound page, and a function that sets the text on another device and awaits it. */
async function withRemote(text, caret, options) {
  const name = newName("records");
  const page = await bound(text, caret, { name, ...options });
  const other = await open(name);
  const setRemotely = async (next) => {
    await until(other, () => doc.value.title, await page.evaluate(() => doc.value.title));
    await other.evaluate((it) => doc.edit.setText("/title", it), next);
    await until(page, () => doc.value.title, next);
  };
  return [page, setRemotely];
}

/** Selects a range, and waits for the frame in which the browser reports the selection. */
const select = (page, ...range) =>
  page.evaluate((it) => {
    field.setSelectionRange(...it);
    return new Promise((done) => requestAnimationFrame(() => setTimeout(done)));
  }, range);

/** Returns the field's value, with "|" at each end of the selection. */
function marked() {
  const { value, selectionStart: start, selectionEnd: end } = field;
  const parts = [value.slice(0, start), value.slice(start, end), value.slice(end)];
  return parts.join("|").replace("||", "|");
}

const title = () => doc.value.title;

async function inputMethod(page) {
  const session = await page.context().newCDPSession(page);
  return (text) =>
    session.send("Input.imeSetComposition", {
      text,
      selectionStart: text.length,
      selectionEnd: text.length,
    });
}

function rebindAtEachChange() {
  doc.subscribe(() => {
    app.unbind?.();
    app.unbind = app.bindInput(field, doc, "/title");
  });
}

const FIELDS = [["a field"], ["a field that is rebound", rebindAtEachChange]];

for (const [subject, before] of FIELDS) {
  test(`${subject} shows remote edits after a composition, and keeps them`, async () => {
    const [page, setRemotely] = await withRemote("tea cup", 3, { before });
    const compose = await inputMethod(page);
    await compose("に");
    await setRemotely("hot teaに cups");
    await gives(page, marked, "teaに| cup");
    await compose("にほ");
    await gives(page, title, "hot teaにほ cups");
    await setRemotely("hot aにほ! cups");
    await page.keyboard.insertText("日本");
    await gives(page, title, "hot a日本! cups");
    await gives(page, marked, "hot a日本|! cups");
  });
}

test("a composition that another user has replaced deletes none of the new text", async () => {
  const [page, setRemotely] = await withRemote("tea", 3);
  const compose = await inputMethod(page);
  await compose("にほ");
  await setRemotely("X");
  await gives(page, marked, "teaにほ|");
  await page.keyboard.insertText("日本");
  await until(page, () => [...doc.value.title].sort().join(""), "X日本");
  await gives(page, () => field.value === doc.value.title, true);
});

test("undo and redo put the caret at the change, where letters repeat", async () => {
  const page = await bound("one two", 4);
  await page.keyboard.type("three");
  await page.keyboard.press("End");
  await page.keyboard.press("ControlOrMeta+z");
  await gives(page, marked, "one |two");
  await page.keyboard.press("Home");
  await page.keyboard.press("ControlOrMeta+Shift+z");
  await gives(page, marked, "one three|two");
});

test("a selection excludes remote text at its ends, and shrinks with a deletion", async () => {
  const [page, setRemotely] = await withRemote("a 😀llo", 0);
  await select(page, 2, 7);
  await setRemotely("a big 😀llo!");
  await gives(page, marked, "a big |😀llo|!");
  await setRemotely("a big llo!");
  await gives(page, marked, "a big |llo|!");
  await select(page, 7, 9);
  await page.evaluate(() => doc.splice("/title", 7, 8));
  await gives(page, marked, "a big l|o|!");
});

test("an input type without a selection is refused, and stays unbound", async () => {
  const page = await bound("1", 0);
  for (const type of ["email", "number"]) {
    await page.evaluate((it) => {
      window.field = Object.assign(document.createElement("input"), { type: it });
    }, type);
    await gives(
      page,
      () => app.codeOf(() => app.bindInput(field, doc, "/title")),
      "invalidArgument",
    );
    await gives(page, () => app.codeOf(() => doc.splice("/title", 0, 0, "2")), "no error");
  }
});

test("a field on a number refuses a key with the reason", async () => {
  const page = await bound("", 0, { before: () => doc.edit.set("/title", 7) });
  await page.keyboard.type("x");
  await eventually(() => errors.length, 1);
  assert.match(errors.pop(), /no editable text/);
  await page.keyboard.press("ControlOrMeta+z");
  await gives(page, () => [field.value, doc.value.title], ["", 7]);
});

test("a key survives an earlier input listener that edits the document", async () => {
  const before = () => {
    field.addEventListener("input", ({ data }) => {
      if (data === "a") doc.edit.set("/touched", true);
      if (data === "b") doc.splice("/title", 0, 0, ">");
      if (data === "c") doc.edit.setText("/title", field.value);
    });
  };
  const page = await bound("()", 1, { before });
  await page.keyboard.type("abcd");
  await gives(page, title, ">(abcd)");
  await gives(page, marked, ">(abcd|)");
});

test("a field whose value a script has set shows the next change of the document", async () => {
  const page = await bound("one", 3);
  await page.evaluate(() => {
    field.value = "";
    doc.splice("/title", 3, 3, "!");
  });
  await until(page, () => field.value, "one!");
});

test("a textarea edits CRLF as one line end, and stores no placeholder", async () => {
  const page = await bound("a\r\nb\r\nc\r\nd", 0, { tag: "textarea" });
  for (const key of ["ArrowDown", "ArrowDown", "Backspace"]) await page.keyboard.press(key);
  await gives(page, title, "a\r\nbc\r\nd");
  await page.keyboard.press("End");
  await page.keyboard.type("!");
  await gives(page, title, "a\r\nbc!\r\nd");
  await page.evaluate(() => doc.splice("/title", 0, 0, "\r\n"));
  await gives(page, marked, "\na\nbc!|\nd");
  for (const key of "axv") await page.keyboard.press(`ControlOrMeta+${key}`);
  await gives(page, title, "\na\nbc!\nd");
});

test("Ctrl+Y redoes, and so does Ctrl+Shift+Z in a Cyrillic layout", async () => {
  const page = await bound("", 0, {
    before: () => void Object.defineProperty(navigator, "platform", { value: "Win32" }),
  });
  await page.keyboard.type("one");
  await page.keyboard.press("Control+z");
  await gives(page, title, "");
  await page.keyboard.press("Control+y");
  await gives(page, title, "one");
  await page.keyboard.press("Control+z");
  const session = await page.context().newCDPSession(page);
  const controlAndShift = 2 | 8;
  const key = { key: "Я", code: "KeyZ", windowsVirtualKeyCode: 90, modifiers: controlAndShift };
  await session.send("Input.dispatchKeyEvent", { type: "rawKeyDown", ...key });
  await gives(page, title, "one");
});

for (const [subject, before] of FIELDS) {
  test(`${subject} keeps a word in one undo step while another user types before it`, async () => {
    const [page, setRemotely] = await withRemote("a ", 2, { before });
    await page.keyboard.type("wo");
    await setRemotely("Xa wo");
    await page.keyboard.type("rd");
    await page.keyboard.press("ControlOrMeta+z");
    await gives(page, title, "Xa ");
  });
}

test("a field that replaces the focused one takes its focus and its caret", async () => {
  const page = await bound("Plan B", 4);
  await page.keyboard.type("n");
  const replace = () => {
    app.unbind();
    field.remove();
    window.field = document.body.appendChild(document.createElement("input"));
    app.unbind = app.bindInput(field, doc, "/title");
  };
  await page.evaluate(replace);
  await page.keyboard.type("ing");
  await gives(page, marked, "Planning| B");
  await page.keyboard.press("ControlOrMeta+z");
  await gives(page, title, "Plan B");
  await page.evaluate(() => field.blur());
  await page.evaluate(replace);
  await gives(page, () => document.activeElement.tagName, "BODY");
});
