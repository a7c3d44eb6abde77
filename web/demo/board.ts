// A board. Its columns are the roots of a tree, and its cards are their children.

import {
  bindInput,
  type Client,
  type SharedDocument,
  text,
  tree,
  type TreeEdits,
  type TreeValue,
} from "crdt-client";
import { arrange, element, stringAt } from "./dom.js";

const COLUMNS = ["To do", "Doing", "Done"];

type Item = { title: string; urgent?: boolean };

let board: SharedDocument<TreeValue<Item>, TreeEdits>;
const views = new Map<string, HTMLElement>();
/** Ends the binding of each card's title. */
const unbinders = new Map<string, () => void>();

const field = (id: string, name: string) => `/nodes/${id}/value/${name}`;
const inputOf = (view: Element, name: string) =>
  view.querySelector<HTMLInputElement>(`input[name=${name}]`)!;

export async function openBoard(client: Client): Promise<SharedDocument> {
  board = await client.document(tree<Item>(), "boards/plan");
  board.fillTemplate(COLUMNS.map((title) => ({ value: { title } })));
  board.subscribe(show);
  show();
  return board;
}

function show(): void {
  const { roots, nodes } = board.value;
  for (const id of [...views.keys()].filter((it) => !nodes[it])) {
    unbinders.get(id)?.();
    unbinders.delete(id);
    views.delete(id);
  }
  const card = (id: string) => {
    const view = viewOf(id, "card", wireCard);
    inputOf(view, "urgent").checked = nodes[id]!.value.urgent === true;
    return view;
  };
  const column = (id: string) => {
    const view = viewOf(id, "column", wireColumn);
    view.querySelector("h2")!.textContent = stringAt(nodes[id]!.value, "title");
    arrange(view.querySelector("ul")!, nodes[id]!.children.map(card));
    return view;
  };
  // Moving an element takes the focus from it.
  const focused = document.activeElement as HTMLElement | null;
  arrange(element("board"), roots.map(column));
  if (focused !== document.activeElement) focused?.focus();
}

function viewOf(id: string, template: string, wire: (view: HTMLElement, id: string) => void) {
  if (!views.has(id)) {
    const view = element<HTMLTemplateElement>(template).content.firstElementChild!;
    views.set(id, view.cloneNode(true) as HTMLElement);
    wire(views.get(id)!, id);
  }
  return views.get(id)!;
}

function wireColumn(view: HTMLElement, id: string): void {
  view.querySelector("button")!.onclick = () => {
    const card = board.edit.addNode(id, { title: text(""), urgent: false });
    inputOf(views.get(card)!, "title").focus();
  };
  view.ondragover = (event) => event.preventDefault();
  view.ondrop = (event) => {
    event.preventDefault();
    const card = event.dataTransfer?.getData("application/x-card") ?? "";
    if (!board.value.nodes[card]?.parent) return;
    const others = [...view.querySelectorAll("li")].filter((it) => it !== views.get(card));
    const isAbove = ({ top, height }: DOMRect) => top + height / 2 < event.clientY;
    board.edit.moveNode(
      card,
      id,
      others.map((it) => it.getBoundingClientRect()).filter(isAbove).length,
    );
  };
}

function wireCard(view: HTMLElement, id: string): void {
  const urgent = inputOf(view, "urgent");
  unbinders.set(id, bindInput(inputOf(view, "title"), board, field(id, "title")));
  urgent.onchange = () => board.edit.set(field(id, "urgent"), urgent.checked);
  // In Firefox, a click does not move the caret of a field inside a draggable element.
  view.onpointerdown = ({ target }) => void (view.draggable = target !== inputOf(view, "title"));
  view.ondragstart = (event) => event.dataTransfer?.setData("application/x-card", id);
  for (const button of view.querySelectorAll("button")) {
    button.onclick = () => {
      if (button.name === "remove") return board.edit.removeNode(id);
      const { roots, nodes } = board.value;
      const column = roots[roots.indexOf(nodes[id]!.parent!) + Number(button.value)];
      if (column) board.edit.moveNode(id, column);
    };
  }
}
