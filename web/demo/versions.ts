// Lists the versions of a note that this browser has saved, shows what changed, and restores one.

import type { DeltaOp, SharedDocument } from "crdt-client";
import { element } from "./dom.js";

type Note = SharedDocument<{ readonly ops: readonly DeltaOp[] }>;

/** One UTF-16 unit of a comparison, and the element that shows it. */
type Unit = { text: string; tag: "span" | "ins" | "del" | "mark" };

const dialog = element<HTMLDialogElement>("versions");
const list = element<HTMLSelectElement>("version");

export function openVersions(note: Note): void {
  const prefix = `version/${note.name}/`;
  const selected = () =>
    Uint8Array.from(atob(localStorage.getItem(list.value) ?? ""), (it) => it.charCodeAt(0));
  const showChanges = () => {
    element<HTMLButtonElement>("revert").disabled = !list.value;
    element<HTMLButtonElement>("forget").disabled = !list.value;
    element("changes").replaceChildren(list.value ? render(compare(note, selected())) : "");
  };
  const showList = () => {
    const keys = Object.keys(localStorage).filter((key) => key.startsWith(prefix));
    const label = (key: string) => new Date(Number(key.slice(prefix.length))).toLocaleString();
    list.replaceChildren(
      ...keys
        .sort()
        .reverse()
        .map((key) => new Option(label(key), key)),
    );
    list.selectedIndex = 0;
    showChanges();
  };
  list.onchange = reporting(showChanges);
  element("keep").onclick = reporting(() => {
    const bytes = Array.from(note.save(), (it) => String.fromCharCode(it));
    localStorage.setItem(prefix + Date.now(), btoa(bytes.join("")));
    showList();
  });
  element("forget").onclick = reporting(() => {
    localStorage.removeItem(list.value);
    showList();
  });
  element("revert").onclick = reporting(() => {
    note.restoreVersion(selected());
    dialog.close();
  });
  dialog.onclose = note.on("change", reporting(showChanges));
  reporting(showList)();
  dialog.showModal();
}

/** Shows the error of an action, such as a full storage. */
function reporting(action: () => void): () => void {
  return () => {
    try {
      action();
    } catch (error) {
      element("changes").textContent = (error as Error).message;
    }
  };
}

/** Marks the text that was inserted, deleted or formatted since the version. */
function compare(note: Note, version: Uint8Array): Unit[] {
  const split = (all: string, tag: Unit["tag"]) => all.split("").map((text) => ({ text, tag }));
  const pieces = note
    .valueAt(version)
    .ops.map(({ insert }) => (typeof insert === "string" ? insert : "\ufffc"));
  let units = split(pieces.join(""), "span");
  for (const patch of note.compare(version)) {
    if (patch.action !== "splice" && patch.action !== "format") continue;
    const visible = units.filter((it) => it.tag !== "del");
    for (const unit of visible.slice(patch.from, patch.to)) {
      if (patch.action === "splice") unit.tag = "del";
      else if (unit.tag === "span") unit.tag = "mark";
    }
    if (patch.action === "format") continue;
    const next = visible[patch.to];
    const at = next ? units.indexOf(next) : units.length;
    units = [...units.slice(0, at), ...split(patch.text, "ins"), ...units.slice(at)];
  }
  return units;
}

function render(units: Unit[]): DocumentFragment {
  const fragment = new DocumentFragment();
  for (const { text, tag } of units) {
    if (fragment.lastElementChild?.localName !== tag) fragment.append(document.createElement(tag));
    fragment.lastElementChild?.append(text);
  }
  fragment.normalize();
  return fragment;
}
