// Runs under vitest with jsdom, in the project of application.test.js.

import { bindInput, Client, recordJson, RichText } from "crdt-client";
import { bindQuill } from "crdt-client/quill";
import Quill from "quill";
import { expect, onTestFinished, test } from "vitest";
import { reactive, ref } from "vue";

async function offlineClient() {
  const client = await Client.open({ urls: ["ws://127.0.0.1:8201"], token: "", storage: null });
  client.disconnect();
  onTestFinished(() => client.erase({ discardEdits: true }));
  return client;
}

test("a client and a document work inside Vue's reactive values", async () => {
  const state = reactive({ client: await offlineClient() });
  const card = ref(await state.client.document(recordJson(), "records/card"));
  const field = document.createElement("input");
  bindInput(field, card.value, "/title");
  card.value.edit.setText("/title", "Plan");
  expect([card.value.value, field.value]).toEqual([{ title: "Plan" }, "Plan"]);
  expect(card.value.valueAt(card.value.save())).toEqual({ title: "Plan" });
});

test("a Quill editor shows its note", async () => {
  const note = await (await offlineClient()).document(RichText, "notes/a");
  note.fillTemplate("tea\n");
  const editor = new Quill(document.body.appendChild(document.createElement("div")));
  bindQuill(editor, note)();
  expect(editor.getText()).toBe("tea\n");
});
