// Random concurrent histories of three real Quill editors, against rules that a user would state.
// The documents exchange their files directly, so that a seed decides everything.

import * as all from "crdt-client/wasm/all";
import { bindQuill } from "crdt-client/quill";
import Quill from "quill";
import { Database, NO_COPY } from "../../dist/database.js";
import { SharedDocument } from "../../dist/document.js";
import { Slot } from "../../dist/slot.js";
import { load, opener } from "../../dist/wasm.js";

const EQUAL = "an editor equals its document";
const GIVEN = "text has only formats that someone gave it";

const Delta = Quill.import("delta");
const IMAGE = "data:image/gif;base64,R0lGODlhAQABAAAAACH5BAEKAAEALAAAAAABAAEAAAICTAEAOw==";
const LINES = Object.entries({
  header: 1,
  list: "bullet",
  blockquote: true,
  "code-block": "plain",
  align: "right",
  indent: 1,
});
const isLineFormat = (key) => LINES.some(([it]) => it === key);

/** The ways in which a binding can be wrong. */
const BUGS = {
  /** The editor takes the document's patches as they are. */
  patchesOnly(quill, doc) {
    quill.setContents(doc.value);
    quill.on("text-change", (delta, _, source) => {
      if (source === "user" && doc.text().endsWith("\n")) doc.edit.applyDelta(delta.ops);
    });
    doc.observe("change", ({ origin, patches }) => {
      for (const { action, from, to, text, attributes } of origin === "local" ? [] : patches) {
        const delta = new Delta().retain(from);
        if (action === "splice") quill.updateContents(delta.insert(text).delete(to - from));
        else quill.updateContents(delta.retain(to - from, attributes));
      }
    });
    return () => {};
  },
  /** Text is inserted first, and then formatted. */
  formatsAfterwards(quill, doc) {
    const { applyDelta } = doc.edit;
    doc.edit.applyDelta = (ops) => {
      applyDelta(ops.map((op) => (op.insert ? { insert: op.insert } : op)));
      const formats = ops.filter((op) => !op.delete);
      applyDelta(formats.map((op) => ({ ...op, insert: undefined, retain: Delta.Op.length(op) })));
    };
    return bindQuill(quill, doc);
  },
};

class User {
  /** The characters and the colours that this user has received. Each is used once. */
  known = new Set();

  constructor(wasm, id, bug) {
    const content = opener(wasm, "RichText")("note", BigInt(id), NO_COPY.bytes, 0);
    const storage = { database: new Database(undefined), copy: NO_COPY, error: null };
    this.slot = new Slot("note", "RichText", content, storage, { touch() {} });
    this.doc = new SharedDocument(this.slot);
    this.doc.fillTemplate("a\n\n");
    this.quill = new Quill(document.body.appendChild(document.createElement("div")));
    this.unbind = (BUGS[bug] ?? bindQuill)(this.quill, this.doc);
  }

  receive(other) {
    this.slot.content.merge(other.slot.content.next_chunk(true).slice(0, -1), false, 0);
    this.slot.afterSave();
    other.known.forEach((it) => this.known.add(it));
  }

  close() {
    this.unbind();
    this.quill.container.remove();
  }
}

/** Splits operations into `[content, attributes]` for each position. */
function cells(ops) {
  const split = ({ insert }) =>
    typeof insert === "string" ? [...insert] : [JSON.stringify(insert)];
  return ops.flatMap((op) => split(op).map((it) => [it, op.attributes ?? {}]));
}

/** Returns what a reader sees: lines with their formats, and no inline formats or images in code. */
function appearance(ops) {
  const all = cells(ops);
  if (all.at(-1)?.[0] !== "\n") all.push(["\n", {}]);
  let isCode = false;
  const shown = all.reverse().map(([content, attributes]) => {
    if (content === "\n") isCode = "code-block" in attributes;
    const counts = ([key]) => (content === "\n" ? isLineFormat(key) : !isCode);
    const shown = isCode && content.length > 1 ? "\ufffc" : content;
    return [shown, Object.entries(attributes).filter(counts).sort()];
  });
  return JSON.stringify(shown.reverse());
}

class History {
  #count = 0;
  /** For each character, the colours that it was given, and what its writer knew. */
  #characters = new Map();
  /** For each colour that was applied to a range, what its writer knew. */
  #ranges = new Map();

  constructor(seed) {
    this.seed = seed * 7919 + 1;
  }

  pick(bound) {
    this.seed = (this.seed * 48271) % 2147483647;
    return Math.floor(this.seed / 64) % bound;
  }

  edit({ quill, known }) {
    const length = quill.getLength();
    const at = this.pick(length);
    const count = 1 + this.pick(Math.min(4, length - at));
    const color = `#${String((this.#count += 1)).padStart(6, "0")}`;
    const knew = new Set(known);
    const choice = this.pick(12);
    if (choice < 5) {
      const word = [0, 1].map((it) => String.fromCodePoint(0x4e00 + 2 * this.#count + it));
      const formats = [{}, {}, { color }, { color }, { color: false, bold: true }][choice];
      quill.insertText(at, word.join(""), formats, "user");
      for (const [content, attributes] of cells(quill.getContents(at, 2).ops)) {
        this.#characters.set(content, { given: new Set([attributes.color]), knew });
        known.add(content);
      }
    } else if (choice === 5) {
      quill.insertText(at, "\n", "user");
    } else if (choice === 6) {
      quill.insertEmbed(at, "image", IMAGE, "user");
    } else if (choice < 9) {
      quill.deleteText(at, count, "user");
    } else if (choice < 11) {
      const [key, value] = LINES[this.pick(LINES.length)];
      quill.formatLine(at, count, key, this.pick(4) > 0 && value, "user");
    } else {
      quill.formatText(at, count, this.pick(3) ? { color } : { link: "/a" }, "user");
      for (const [content] of cells(quill.getContents(at, count).ops)) {
        this.#characters.get(content)?.given.add(color);
      }
      this.#ranges.set(color, knew);
    }
    known.add(color);
  }

  /** A colour that is applied to a range also reaches the text that is typed there concurrently. */
  hasOnlyGivenColors(ops) {
    return cells(ops).every(([content, { color }]) => {
      const character = this.#characters.get(content);
      if (!character || !color || character.given.has(color)) return true;
      return this.#ranges.get(color)?.has(content) === false && !character.knew.has(color);
    });
  }
}

/** Returns the rule that the history breaks with its evidence, or nothing. */
export async function playHistory(seed, bug) {
  const wasm = await load(all);
  const users = [1, 2, 3].map((id) => new User(wasm, id, bug));
  const history = new History(seed);
  // An undo gives formats back, which the second rule does not follow.
  const hasUndo = seed % 3 === 0;
  try {
    for (let step = 0; step < 34; step += 1) {
      const user = users[step < 30 ? history.pick(3) : (step + 1) % 3];
      const choice = history.pick(10);
      if (step >= 30) user.receive(users[step % 3]);
      else if (choice < 3) user.receive(users[history.pick(3)]);
      else if (choice === 3 && hasUndo) user.quill.history[history.pick(3) ? "undo" : "redo"]();
      else history.edit(user);
      user.quill.history.cutoff();
      // Sometimes the next edit comes before the editor has shown a change.
      if (hasUndo && step < 30 && history.pick(4) === 0) continue;
      await Promise.resolve();
      await Promise.resolve();
      for (const { quill, doc } of users) {
        const both = [quill.getContents().ops, doc.value.ops];
        if (appearance(both[0]) !== appearance(both[1])) return [EQUAL, step, JSON.stringify(both)];
        if (!hasUndo && !history.hasOnlyGivenColors(both[1]))
          return [GIVEN, step, JSON.stringify(both)];
      }
    }
  } finally {
    users.forEach((it) => it.close());
  }
}
