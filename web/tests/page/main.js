// Gives the tests the global `app`.
/* global NODE_URLS */

import * as commands from "@codemirror/commands";
import { Decoration } from "@codemirror/view";
import * as cards from "card-wasm";
import { basicSetup, EditorView } from "codemirror";
import * as crdt from "crdt-client";
import { sharedText } from "crdt-client/codemirror";
import { bindQuill } from "crdt-client/quill";
import * as all from "crdt-client/wasm/all";
import Quill, { Delta } from "quill";
import "quill/dist/quill.core.css";
import { playHistory } from "./histories.js";

const TYPES = {
  notes: crdt.RichText,
  lists: crdt.OrJson,
  records: crdt.recordJson(),
  boards: crdt.tree(),
  cards: crdt.documentType("Card"),
};

export const app = {
  ...crdt,
  bindEditor: bindQuill,
  cards,
  commands,
  Decoration,
  EditorView,
  playHistory,

  /** Sets `client`, and opens `doc`. */
  async start(name, { offline, ...options }) {
    // A test changes the access by setting `app.token`.
    app.token = options.token;
    options.token = () => app.token ?? "writer";
    const wasm = name.startsWith("cards/") ? cards : undefined;
    window.client = await this.connect({ wasm, ...options });
    if (offline) client.disconnect();
    window.doc = await this.open(name);
    if (!offline) await doc.synced();
  },

  connect: (options) =>
    crdt.Client.open({ urls: NODE_URLS, token: "writer", storage: "user", ...options }),

  open: (name) => client.document(TYPES[name.split("/")[0]], name),

  /** Sets `view`. */
  bind(pointer, extension = []) {
    const extensions = [basicSetup, extension, sharedText(doc, pointer)];
    window.view = new EditorView({ parent: document.body, extensions });
    view.focus();
  },

  /** Sets `quill`. */
  bindQuill(options) {
    window.quill = new Quill(document.body.appendChild(document.createElement("div")), options);
    app.unbind = bindQuill(quill, doc);
    quill.focus();
  },

  /** Returns a new bound field in a form of its own. */
  bindField(pointer, tag = "input") {
    const form = document.body.appendChild(document.createElement("form"));
    const field = form.appendChild(document.createElement(tag));
    crdt.bindInput(field, doc, pointer);
    return field;
  },

  /** Sets `cost`: the calls of documents, and the characters that they return or Quill compares. */
  countCalls() {
    const cost = (app.cost = { calls: 0, characters: 0 });
    const { call } = all.CrdtContent.prototype;
    all.CrdtContent.prototype.call = function (...values) {
      cost.calls += 1;
      const json = call.apply(this, values);
      cost.characters += json.length;
      return json;
    };
    const { diff } = Delta.prototype;
    Delta.prototype.diff = function (other, cursor) {
      cost.characters += Math.min(this.length(), other.length());
      return diff.call(this, other, cursor);
    };
  },

  /** Returns the code of the call's error. */
  async codeOf(call) {
    try {
      await call();
      return "no error";
    } catch (error) {
      return error instanceof crdt.CrdtError ? error.code : String(error);
    }
  },

  /** Returns the stored chunks of all documents. */
  chunks: () => app.store("chunks", "getAll", IDBKeyRange.lowerBound([""])),

  /** Calls a method of an object store, behind the back of the client. */
  async store(name, method, ...values) {
    const result = (request) =>
      new Promise((done) => (request.onsuccess = () => done(request.result)));
    const database = await result(indexedDB.open("crdt-client/user"));
    const store = database.transaction(name, "readwrite").objectStore(name);
    const request = store[method](...values);
    database.close();
    return result(request);
  },
};

window.app = app;
