// The components of recipes.md in a form, under StrictMode. `app` lets a test disturb them.

import { Client, recordJson, RichText } from "crdt-client";
import Quill from "quill";
import "quill/dist/quill.snow.css";
import { StrictMode } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";
import { Editor } from "./editor";
import { Notes } from "./notes";

const root = createRoot(document.getElementById("root"));
const state = { mounts: 0 };

function render(changes) {
  const { user, name, mounts } = Object.assign(state, changes);
  const page = (
    <StrictMode>
      <main key={mounts}>
        <form action={async () => {}}>
          <Notes client={client} user={user} onOpen={(name) => render({ name })} />
        </form>
        {name && <Editor key={name} client={client} name={name} />}
      </main>
    </StrictMode>
  );
  flushSync(() => root.render(page));
}

window.app = {
  /** The characters that were before the caret at a Backspace. */
  deleted: [],
  render,
  remount: () => render({ mounts: state.mounts + 1 }),

  async logIn(urls, user) {
    window.client = await Client.open({ urls, token: "writer", storage: user });
    render({ user });
  },

  /** Opens the user's documents on another device. Returns the titles, and then the bodies. */
  async otherDevice(urls) {
    const other = await Client.open({ urls, token: "writer", storage: null });
    const index = await other.document(recordJson(), `records/${state.user}/index`);
    await index.refresh();
    const ids = index.value.notes.map(({ id }) => id);
    const notes = await Promise.all(ids.map((id) => other.document(RichText, `notes/${id}`)));
    await Promise.all(notes.map((note) => note.refresh()));
    const titles = ids.map((id) => ({ doc: index, pointer: `/notes/id=${id}/title` }));
    return [...titles, ...notes.map((doc) => ({ doc, pointer: "" }))];
  },
};

function noteDeletion({ key, target }) {
  if (key !== "Backspace") return;
  const editor = !target.form && Quill.find(target.parentNode);
  const caret = editor ? editor.getSelection().index : target.selectionEnd;
  app.deleted.push((editor ? editor.getText() : target.value)[caret - 1]);
}
addEventListener("keydown", noteDeletion, { capture: true });
