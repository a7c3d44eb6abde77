import { difference } from "./difference.js";
import type { SharedDocument } from "./document.js";
import { wellFormed } from "./json.js";
import { type Ends, toCursors, toPositions } from "./selections.js";

type Field = HTMLInputElement | HTMLTextAreaElement;

/** The last edit of each field. It outlives a binding, which React may renew at each render. */
const lastEdits = new WeakMap<Field, { step: number; caret: number; kind: string }>();

/**
 * Binds an `<input>` or `<textarea>` to the editable text at `pointer`, and returns a function that
 * ends the binding. The caret keeps its place while others type. Each word is one undo step, and
 * Ctrl+Z in the field reverts only the edits of this text.
 */
export function bindInput(field: Field, document: SharedDocument, pointer: string): () => void {
  const mirror = new Mirror(field, document, pointer);
  let isTravelling = false;
  const travel = (event: Event, direction: "undo" | "redo") => {
    event.preventDefault();
    if (document.status.readOnly) return;
    isTravelling = true;
    try {
      document.travel(direction, pointer);
    } finally {
      isTravelling = false;
    }
  };
  const listening = new AbortController();
  const listen = <K extends keyof HTMLElementEventMap>(
    type: K,
    listener: (event: HTMLElementEventMap[K]) => void,
  ) => (field as HTMLElement).addEventListener(type, listener, { signal: listening.signal });
  listen("input", (event) => {
    try {
      write(field, document, pointer, event as InputEvent);
    } finally {
      // This reverts a refused edit. A subscriber may have bound the field to another text.
      if (!listening.signal.aborted) mirror.show();
    }
  });
  listen("keydown", (event) => {
    const isUndo = event.key?.toLowerCase() === "z" && (event.ctrlKey || event.metaKey);
    if (isUndo && !event.altKey) travel(event, event.shiftKey ? "redo" : "undo");
  });
  listen("beforeinput", (event) => {
    if (event.inputType === "historyUndo") travel(event, "undo");
    else if (event.inputType === "historyRedo") travel(event, "redo");
    else if (document.status.readOnly) event.preventDefault();
  });
  const stop = document.observe("change", () => mirror.show(isTravelling));
  listen("selectionchange", () => mirror.noteSelection());
  mirror.show();
  return () => {
    listening.abort();
    stop();
  };
}

/** Shows a text in a field, and keeps the selection between the same characters. */
class Mirror {
  #selection?: { positions: Ends; cursors?: Ends<string> };

  constructor(
    private readonly field: Field,
    private readonly document: SharedDocument,
    private readonly pointer: string,
  ) {}

  noteSelection(): void {
    const { field, document, pointer } = this;
    const positions = { anchor: field.selectionStart ?? 0, head: field.selectionEnd ?? 0 };
    this.#selection = { positions, cursors: toCursors(document, pointer, positions) };
  }

  /** With `follows`, the caret goes to the end of the change. */
  show(follows = false): void {
    const { field, document, pointer } = this;
    const { from, to, insert } = difference(field.value, displayed(field, document, pointer));
    if (from < to || insert) {
      const { positions, cursors } = this.#selection ?? {};
      const isNoted =
        positions?.anchor === field.selectionStart && positions.head === field.selectionEnd;
      const isCaret = field.selectionStart === field.selectionEnd;
      const ends = isNoted && cursors && !follows && toPositions(document, pointer, cursors);
      const direction = field.selectionDirection ?? undefined;
      field.setRangeText(insert, from, to, follows ? "end" : "preserve");
      if (ends) field.setSelectionRange(ends.anchor, ends.head, direction);
      // A caret inside the change would select it.
      else if (isCaret) field.selectionStart = field.selectionEnd;
    }
    this.noteSelection();
  }
}

/** Returns the text without the line ends that the field would drop, but with the same positions. */
function displayed(field: Field, document: SharedDocument, pointer: string): string {
  try {
    const text = document.text(pointer).replaceAll("\r", "\u200b");
    return field.type === "textarea" ? text : text.replaceAll("\n", " ");
  } catch {
    // The document is closed, or the text is gone.
    return "";
  }
}

function write(field: Field, document: SharedDocument, pointer: string, event: InputEvent): void {
  const old = displayed(field, document, pointer);
  const caret = field.selectionEnd ?? field.value.length;
  const { from, to, insert } = difference(old, wellFormed(field.value), caret);
  const last = lastEdits.get(field);
  const kind = event.inputType;
  const isNext = last?.step === document.lastStep && last.kind === kind && last.caret === to;
  const splice = () => {
    document.splice(pointer, from, to, insert);
    lastEdits.set(field, { step: document.lastStep, caret, kind });
  };
  document.change(splice, isNext && insert !== " " ? "amend" : "step");
}
