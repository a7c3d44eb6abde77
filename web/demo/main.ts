// Shared notes. One JSON document has the titles, and each note is a document of its own.

import { defaultKeymap } from "@codemirror/commands";
import { EditorView, keymap, placeholder } from "@codemirror/view";
import { Client, Json, RichText, type SharedDocument } from "crdt-client";
import { redo, sharedText, undo } from "crdt-client/codemirror";
import { indicate, problem } from "./indicator.js";

declare const NODE_URLS: string[];

const COLORS = ["#2563eb", "#c2410c", "#7c3aed", "#0f766e", "#be185d", "#4d7c0f"];
const [FIRST_NOTE, NOTE_ID] = ["0", /^[0-9][0-9a-f-]{0,40}$/];
const WELCOME = `Open this page in a private window too, and type in both.
Work offline, edit, reload, and come back: nothing is lost.
Kill a node in the terminal. The other two keep saving.
`;

// The nodes allow one origin.
if (location.hostname === "localhost") location.hostname = "127.0.0.1";

const element = <T = HTMLElement>(id: string) => document.getElementById(id) as T;
const name = element<HTMLInputElement>("name");
const title = element<HTMLInputElement>("title");
const offline = element<HTMLInputElement>("offline");
const hint = document.createElement("span");

const guest = sessionStorage.getItem("guest") ?? String(Math.floor(Math.random() * 100));
sessionStorage.setItem("guest", guest);
name.value = sessionStorage.getItem("name") ?? `Guest ${guest}`;
offline.checked = sessionStorage.getItem("offline") === "true";

const client = await Client.open({ urls: NODE_URLS, token: "writer", storage: "demo" });
if (offline.checked) client.disconnect();
const titles = await client.document(Json, "lists/notes");
titles.fillTemplate({ [FIRST_NOTE]: "Welcome" });

let current: { note: SharedDocument; editor: EditorView } | undefined;
/** The notes that the user has left before they were stored. The indicator covers them too. */
const leaving = new Set<SharedDocument>();
/** The reasons why the selected note, or an unconfirmed one of an earlier visit, did not open. */
const failures = { selected: "", earlier: "" };

/** Reads a string from another client's data, which can have any shape. */
function stringAt(value: unknown, key: string): string {
  const field = (value as Record<string, unknown> | null)?.[key];
  return typeof field === "string" ? field : "";
}

function selectedId(): string {
  const id = location.hash.slice(1);
  return NOTE_ID.test(id) ? id : FIRST_NOTE;
}

async function openUnconfirmed(): Promise<void> {
  // The status of each document reports a storage that fails.
  const names = await client.unconfirmed().catch(() => []);
  for (const name of names.filter((it) => it !== titles.name)) {
    try {
      const note = await client.document(RichText, name);
      note.on("status", showStatus);
      leaving.add(note);
    } catch (error) {
      failures.earlier = `${name}: ${(error as Error).message}`;
    }
  }
}

async function openSelected(): Promise<void> {
  const id = selectedId();
  try {
    const note = await client.document(RichText, `notes/${id}`);
    if (id !== selectedId()) return note.close();
    if (id === FIRST_NOTE) note.fillTemplate(WELCOME);
    leaveNote();
    showNote(note);
    failures.selected = "";
  } catch (error) {
    if (id !== selectedId()) return;
    leaveNote();
    failures.selected = (error as Error).message;
  }
  showTitles();
  showPeople();
  showStatus();
}

function leaveNote(): void {
  current?.editor.destroy();
  current?.note.setPresence(null);
  if (current) leaving.add(current.note);
  current = undefined;
}

function showNote(note: SharedDocument): void {
  const extensions = [
    sharedText(note),
    keymap.of(defaultKeymap),
    placeholder(() => hint),
    EditorView.lineWrapping,
    EditorView.contentAttributes.of({ "aria-label": "Note" }),
  ];
  current = { note, editor: new EditorView({ parent: element("editor"), extensions }) };
  note.on("change", showStatus);
  note.on("status", showStatus);
  note.on("presence", showPeople);
  shareName();
}

function shareName(): void {
  sessionStorage.setItem("name", name.value);
  const color = COLORS[Number(guest) % COLORS.length];
  current?.note.updatePresence({ name: name.value, color });
}

function showTitles(): void {
  const ids = Object.keys(titles.value ?? {}).filter((id) => NOTE_ID.test(id));
  const links = ids.map((id) => {
    const link = document.createElement("a");
    link.href = `#${id}`;
    link.textContent = stringAt(titles.value, id).trim() || "Untitled";
    link.ariaCurrent = id === selectedId() ? "page" : null;
    return link;
  });
  element("notes").replaceChildren(...links);
  const text = stringAt(titles.value, selectedId());
  if (title.value !== text) title.value = text;
}

function showPeople(): void {
  const people = [...(current?.note.presence.values() ?? [])].map((other) => {
    const item = document.createElement("li");
    item.textContent = stringAt(other, "name").slice(0, name.maxLength) || "Guest";
    item.style.backgroundColor = COLORS.find((it) => it === stringAt(other, "color")) ?? "";
    return item;
  });
  element("people").replaceChildren(...people);
}

function showStatus(): void {
  const note = current?.note;
  const failure = failures.selected || failures.earlier;
  if (!note && !failure) return;
  for (const left of leaving) {
    if (!left.status.stored) continue;
    left.close();
    leaving.delete(left);
  }
  const all = [titles, note, ...leaving].flatMap((it) => it?.status ?? []);
  [element("status").dataset.state, element("status").textContent] = indicate(all, failure);
  element("problem").textContent = failure || problem(all);
  element<HTMLButtonElement>("undo").disabled = !note?.canUndo;
  element<HTMLButtonElement>("redo").disabled = !note?.canRedo;
  hint.textContent = note?.status.loaded ? "Start writing" : "Not loaded yet. You can still write.";
}

name.oninput = shareName;
title.oninput = () => titles.edit.set(`/${selectedId()}`, title.value);
title.onkeydown = (event) => {
  if (event.key !== "Enter" || event.isComposing) return;
  event.preventDefault();
  current?.editor.focus();
};
offline.onchange = () => {
  sessionStorage.setItem("offline", String(offline.checked));
  if (offline.checked) client.disconnect();
  else client.reconnect();
};
element("new").onclick = () => {
  // The IDs sort by age.
  location.hash = `${Date.now()}-${crypto.randomUUID().slice(0, 8)}`;
  titles.edit.set(`/${selectedId()}`, "");
  title.focus();
};
for (const [id, command] of Object.entries({ undo, redo })) {
  element(id).onclick = () => {
    if (current) command(current.editor);
    current?.editor.focus();
  };
}
await openUnconfirmed();
addEventListener("hashchange", () => void openSelected());
titles.on("change", showTitles);
titles.on("status", showStatus);
await openSelected();
