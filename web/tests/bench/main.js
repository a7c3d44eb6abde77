// The page of the benchmark. Each editor has an undo history, and neither storage nor a connection.

import { bindInput, Client, recordJson, RichText, text } from "crdt-client";
import { bindQuill } from "crdt-client/quill";
import Quill, { Delta } from "quill";
import "quill/dist/quill.core.css";
import { QuillBinding } from "y-quill";
import * as Y from "yjs";

const client = await Client.open({ urls: ["ws://127.0.0.1"], token: "", storage: null });
client.disconnect();

const add = (tag) => document.body.appendChild(document.createElement(tag));

/** Each function creates a note, and returns functions to bind it and to edit it from outside. */
const LIBRARIES = {
  async ours(ops) {
    const note = await client.document(RichText, crypto.randomUUID());
    note.change(() => note.edit.applyDelta(ops), "skip");
    const insert = (at) => note.change(() => note.splice("", at, at, "x"), "skip");
    return { bind: (editor) => bindQuill(editor, note), insert };
  },
  async "y-quill"(ops) {
    const note = new Y.Doc().getText();
    note.applyDelta(ops);
    const bind = (editor) => {
      const binding = new QuillBinding(note, editor);
      return () => binding.destroy();
    };
    return { bind, insert: (at) => note.insert(at, "x") };
  },
};

/** Returns lines of 200 characters. Every fifth starts with a bold word. */
function prose(characters, seed) {
  const word = () => `${((seed = (seed * 48271) % 2147483647) + 36 ** 4).toString(36).slice(-4)} `;
  const delta = new Delta();
  for (let line = 0; line < characters / 200; line += 1) {
    delta.insert(word(), line % 5 === 0 ? { bold: true } : {});
    delta.insert(`${Array.from({ length: 39 }, word).join("").trim()}\n`);
  }
  return delta.ops;
}

/** Returns the median milliseconds of `work` and its microtasks, over 15 batches. */
async function time(work, batch = 10) {
  const times = [];
  for (let round = 0; round < 15; round += 1) {
    await new Promise((done) => requestAnimationFrame(() => setTimeout(done)));
    const start = performance.now();
    for (let count = 0; count < batch; count += 1) {
      work(round);
      for (let turn = 0; turn < 5; turn += 1) await Promise.resolve();
    }
    times.push((performance.now() - start) / batch);
  }
  return times.sort((a, b) => a - b)[7];
}

const pressKey = () => document.execCommand("insertText", false, "x");

async function longNote(library) {
  const note = await LIBRARIES[library](prose(100_000, 1));
  const editor = new Quill(add("div"));
  note.bind(editor);
  editor.setSelection(50_100);
  return note;
}

window.app = {
  async switchNotes(library) {
    const create = (_, index) => LIBRARIES[library](prose(20_000, index + 1));
    const notes = await Promise.all(Array.from({ length: 16 }, create));
    const editor = new Quill(add("div"));
    let unbind = notes.pop().bind(editor);
    return time((round) => {
      unbind();
      unbind = notes[round].bind(editor);
    }, 1);
  },

  async ownKey(library) {
    await longNote(library);
    return time(pressKey);
  },

  async otherKey(library) {
    const note = await longNote(library);
    return time(() => note.insert(70_100));
  },

  async keyAmongFields(bound) {
    const list = await client.document(recordJson(), "list");
    const items = Array.from({ length: 500 }, (_, id) => ({ id, title: text("Plan") }));
    list.fillTemplate({ items });
    const fields = items.map(() => add("input"));
    for (const { id } of items.slice(-bound)) bindInput(fields[id], list, `/items/id=${id}/title`);
    fields.at(-1).focus();
    return time(pressKey);
  },
};
