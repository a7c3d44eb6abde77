// Shared notes and a board. One document lists the notes, and each note is a document of its own.

import { bindInput, Client, recordJson, RichText, type SharedDocument, text } from "crdt-client";
import { bindQuill } from "crdt-client/quill";
import Quill from "quill";
import { openBoard } from "./board.js";
import { element, stringAt } from "./dom.js";
import { indicate, problem } from "./indicator.js";
import { keepPage } from "./offline.js";
import { openVersions } from "./versions.js";

const COLORS = ["#2563eb", "#c2410c", "#7c3aed", "#0f766e", "#be185d", "#4d7c0f"];
const BOARD = "board";
const FIRST_NOTE = "0";
const NOTE_ID = /^[0-9][0-9a-f-]{0,40}$/;
const WELCOME = `Open this page in a private window too, and type in both.
Work offline, edit, reload, and come back: nothing is lost.
Kill a node in the terminal. The other two keep saving.
`;
/** Images and videos would load from any address that a writer chooses. */
const FORMATS = "header bold italic underline link list indent blockquote code-block".split(" ");
const TOOLBAR = [
  [{ header: 1 }, { header: 2 }],
  ["bold", "italic", "underline", "link"],
  [{ list: "bullet" }, { list: "ordered" }, { list: "check" }],
  ["blockquote", "code-block", "clean"],
];

// The nodes allow one origin.
if (location.hostname === "localhost") location.hostname = "127.0.0.1";

const name = element<HTMLInputElement>("name");
const title = element<HTMLInputElement>("title");
const offline = element<HTMLInputElement>("offline");

const guest = sessionStorage.getItem("guest") ?? String(Math.floor(Math.random() * 100));
sessionStorage.setItem("guest", guest);
name.value = sessionStorage.getItem("name") ?? `Guest ${guest}`;
offline.checked = sessionStorage.getItem("offline") === "true";

const client = await Client.open({ urls: NODE_URLS, token: "writer", storage: "demo" });
if (offline.checked) client.disconnect();
const board = await openBoard(client);
const index = await client.document(recordJson<{ notes: unknown[] }>(), "records/notes");
index.fillTemplate({ notes: [{ id: FIRST_NOTE, title: text("Welcome") }] });
const quill = new Quill("#editor", {
  theme: "snow",
  formats: FORMATS,
  modules: { toolbar: TOOLBAR },
});
quill.root.ariaLabel = "Note";

/** The note or the board that the page shows. */
let current: SharedDocument | undefined;
/** The functions that end the bindings of the note. */
const unbinders: (() => void)[] = [];
/** The notes that the user has left before they were stored. The indicator covers them too. */
const leaving = new Set<SharedDocument>();
/** Whether the index's last undo step is the deletion of this note. */
let isRestorable = false;
/** The reasons why the selected note, or an unconfirmed one of an earlier visit, did not open. */
const failures = { selected: "", earlier: "" };

function selectedId(): string {
  const id = location.hash.slice(1);
  return id === BOARD || NOTE_ID.test(id) ? id : (listedNotes()[0]?.id ?? BOARD);
}

function listedNotes(): { id: string; title: string }[] {
  const all = Array.isArray(index.value.notes) ? index.value.notes : [];
  const notes = all.map((it) => ({ id: stringAt(it, "id"), title: stringAt(it, "title") }));
  return notes.filter(({ id }) => NOTE_ID.test(id));
}

async function openUnconfirmed(): Promise<void> {
  // The status of each document reports a storage that fails.
  const names = await client.unconfirmed().catch(() => []);
  for (const name of names.filter((it) => it.startsWith("notes/"))) {
    try {
      const note = await client.document(RichText, name);
      note.subscribe(show);
      leaving.add(note);
    } catch (error) {
      failures.earlier = `${name}: ${(error as Error).message}`;
    }
  }
}

async function openSelected(): Promise<void> {
  const id = selectedId();
  history.replaceState(null, "", `#${id}`);
  leave();
  failures.selected = "";
  try {
    const note = id === BOARD ? undefined : await client.document(RichText, `notes/${id}`);
    if (id !== selectedId() || current) return note?.close();
    current = note ?? board;
    if (note) {
      note.fillTemplate(id === FIRST_NOTE ? WELCOME : "\n");
      note.subscribe(show);
      element("history").onclick = () => openVersions(note);
      unbinders.push(bindQuill(quill, note), bindInput(title, index, `/notes/id=${id}/title`));
    }
    shareName();
  } catch (error) {
    if (id === selectedId()) failures.selected = (error as Error).message;
  }
  show();
}

function leave(): void {
  for (const unbind of unbinders.splice(0)) unbind();
  isRestorable = false;
  current?.setPresence(null);
  if (current && current !== board) leaving.add(current);
  current = undefined;
}

function shareName(): void {
  sessionStorage.setItem("name", name.value);
  current?.updatePresence({ name: name.value, color: COLORS[Number(guest) % COLORS.length] });
}

function show(): void {
  if (!current && !failures.selected) return;
  element("board").hidden = current !== board;
  element("history").hidden = unbinders.length === 0;
  element("note").hidden = unbinders.length === 0;
  element<HTMLButtonElement>("undo").disabled = !current?.canUndo;
  element<HTMLButtonElement>("redo").disabled = !current?.canRedo;
  const hint = current?.status.loaded ? "Start writing" : "Not loaded yet. You can still write.";
  quill.root.dataset.placeholder = hint;
  showList();
  showPeople();
  showStatus();
}

function showList(): void {
  const notes = listedNotes();
  const entries = [{ id: BOARD, title: "Board" }, ...notes];
  const nav = element("notes");
  while (nav.children.length > entries.length) nav.lastChild?.remove();
  for (const [at, { id, title }] of entries.entries()) {
    // A link that is replaced between the press and the release would lose the click.
    const link = nav.children[at] ?? nav.appendChild(document.createElement("a"));
    const label = title.trim() || "Untitled";
    link.setAttribute("href", `#${id}`);
    if (link.textContent !== label) link.textContent = label;
    link.ariaCurrent = id === selectedId() ? "page" : null;
  }
  const listed = notes.find(({ id }) => id === selectedId());
  title.disabled = !listed;
  element("delete").hidden = !listed;
  element("deleted").hidden = Boolean(listed) || current === board || !index.status.loaded;
  element("restore").hidden = !isRestorable;
}

function showPeople(): void {
  const people = [...(current?.presence.values() ?? [])].map((other) => {
    const item = document.createElement("li");
    item.textContent = stringAt(other, "name").slice(0, name.maxLength) || "Guest";
    item.style.backgroundColor = COLORS.find((it) => it === stringAt(other, "color")) ?? "";
    return item;
  });
  element("people").replaceChildren(...people);
}

function showStatus(): void {
  const failure = failures.selected || failures.earlier;
  for (const left of leaving) {
    if (!left.status.stored) continue;
    left.close();
    leaving.delete(left);
  }
  const all = [index, board, current, ...leaving].flatMap((it) => it?.status ?? []);
  [element("status").dataset.state, element("status").textContent] = indicate(all, failure);
  element("problem").textContent = failure || problem(all);
}

function travel(direction: "undo" | "redo"): void {
  if (current === board) board[direction]();
  else quill.history[direction]();
}

name.oninput = shareName;
title.onkeydown = (event) => {
  if (event.key !== "Enter" || event.isComposing) return;
  event.preventDefault();
  quill.focus();
};
offline.onchange = () => {
  sessionStorage.setItem("offline", String(offline.checked));
  if (offline.checked) client.disconnect();
  else client.reconnect();
};
element("new").onclick = async () => {
  const id = `${Date.now()}-${crypto.randomUUID().slice(0, 8)}`;
  index.change(() => index.edit.push("/notes", { id, title: text("") }), "skip");
  history.pushState(null, "", `#${id}`);
  await openSelected();
  title.focus();
};
element("delete").onclick = () => {
  isRestorable = true;
  index.edit.remove(`/notes/id=${selectedId()}`);
};
element("restore").onclick = () => {
  isRestorable = false;
  index.undo();
};
element("undo").onclick = () => travel("undo");
element("redo").onclick = () => travel("redo");
addEventListener("keydown", (event) => {
  const isUndo = event.key.toLowerCase() === "z" && (event.ctrlKey || event.metaKey);
  if (!isUndo || current !== board || event.target === name || event.defaultPrevented) return;
  event.preventDefault();
  travel(event.shiftKey ? "redo" : "undo");
});
await openUnconfirmed();
addEventListener("hashchange", () => void openSelected());
index.subscribe(show);
board.subscribe(show);
await openSelected();
// This fails while the network is down, and the cache then keeps the files that it has.
await keepPage().catch(() => {});
