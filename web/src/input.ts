import { difference } from "./difference.js";
import type { SharedDocument } from "./document.js";
import { checkArgument } from "./error.js";
import { wellFormed } from "./json.js";
import { toCursors } from "./selections.js";
import type { Patch } from "./types.js";

type Field = HTMLInputElement | HTMLTextAreaElement;

/** The state of each binding that has just ended. React may renew a binding at each render. */
const ended = new WeakMap<Field, Mirror>();

/** The binding that has just ended with the focus. React replaces a field that changes parents. */
let focused: Mirror | undefined;

/**
 * Binds an `<input>` or `<textarea>` to the editable text at `pointer`, and returns a function that
 * ends the binding. The caret keeps its place while others type. Each word is one undo step, and
 * Ctrl+Z in the field reverts only the edits of this text.
 */
export function bindInput(field: Field, document: SharedDocument, pointer: string): () => void {
  const hasSelection = field.selectionStart !== null;
  checkArgument(hasSelection, `\`bindInput\` cannot bind type="${field.type}"; use type="text"`);
  const last = ended.get(field);
  const isRenewed = last?.document === document && last.pointer === pointer;
  const mirror = isRenewed ? last : new Mirror(field, document, pointer);
  const listening = new AbortController();
  const listen = <K extends keyof HTMLElementEventMap>(
    type: K,
    listener: (event: HTMLElementEventMap[K]) => void,
  ) => (field as HTMLElement).addEventListener(type, listener, { signal: listening.signal });
  const show = () => {
    if (!listening.signal.aborted) mirror.show();
  };
  const update = (patches?: readonly Patch[]) => {
    // The field's input event may be on its way. If a script has set the value, none follows.
    if (field.value !== mirror.shown) setTimeout(show);
    else mirror.show(patches);
  };
  listen("input", (event) => {
    try {
      mirror.write((event as InputEvent).inputType);
    } finally {
      // This reverts a refused edit. A subscriber may have bound the field to another text.
      show();
    }
  });
  listen("keydown", (event) => mirror.travel(event, shortcut(event)));
  listen("beforeinput", (event) => {
    if (event.inputType === "historyUndo") mirror.travel(event, "undo");
    else if (event.inputType === "historyRedo") mirror.travel(event, "redo");
    else if (document.status.readOnly) event.preventDefault();
    else mirror.noteSelection();
  });
  listen("compositionstart", () => (mirror.isComposing = true));
  listen("compositionend", () => {
    mirror.isComposing = false;
    update();
  });
  listen("selectionchange", () => mirror.noteSelection());
  const stop = document.observe("change", ({ patches }) => update(patches));
  update();
  if (!last && focused?.document === document && focused.pointer === pointer) {
    mirror.takeFocus(focused);
  }
  return () => {
    listening.abort();
    stop();
    ended.set(field, mirror);
    if (field.ownerDocument.activeElement === field) focused = mirror;
    queueMicrotask(() => {
      ended.delete(field);
      focused = undefined;
    });
  };
}

/** Recognizes the keys of undo and redo. The browser sends no `historyRedo`: its stack is empty. */
function shortcut(event: KeyboardEvent): "undo" | "redo" | undefined {
  if (event.altKey || !(event.ctrlKey || event.metaKey)) return;
  const isLatin = event.key < "\x80";
  const letter = isLatin ? event.key.toUpperCase() : event.code.replace("Key", "");
  if (letter === "Z") return event.shiftKey ? "redo" : "undo";
  if (letter === "Y" && !event.shiftKey && !navigator.platform.startsWith("Mac")) return "redo";
}

/**
 * Keeps a field and a text equal, and the selection between the same characters.
 *
 * The field's edits reach the document at once. The document's changes wait during a composition,
 * because a change would end it. Positions count a CRLF as one character, as the field does.
 */
class Mirror {
  /** The field's value after the last `show` or `write`. */
  shown: string;
  isComposing = false;
  #isTravelling = false;
  /** The cursors are at the start, after the `first` selected character, and at the end. */
  #selection?: { start: number; end: number; first: string; cursors: (string | undefined)[] };
  #lastEdit?: { step: number; kind: string; cursor?: string };

  constructor(
    private readonly field: Field,
    readonly document: SharedDocument,
    readonly pointer: string,
  ) {
    this.shown = field.value;
  }

  /** Continues the typing in the field of `old`, if that field has left the page. */
  takeFocus(old: Mirror): void {
    const { activeElement, body } = this.field.ownerDocument;
    if (old.field.isConnected || activeElement !== body) return;
    this.#lastEdit = old.#lastEdit;
    const { selectionStart, selectionEnd } = old.field;
    const [start, end] = old.#resolveSelection(this.shown) ?? [selectionStart, selectionEnd];
    this.field.focus();
    this.field.setSelectionRange(start, end);
    this.noteSelection();
  }

  travel(event: Event, direction?: "undo" | "redo"): void {
    if (!direction || this.isComposing) return;
    event.preventDefault();
    if (this.document.status.readOnly) return;
    this.#isTravelling = true;
    try {
      this.document.travel(direction, this.pointer);
    } finally {
      this.#isTravelling = false;
    }
  }

  noteSelection(shift = this.#shift()): void {
    const start = this.field.selectionStart ?? 0;
    const end = this.field.selectionEnd ?? 0;
    const [first = ""] = this.field.value.slice(start, end);
    const cursors = [start, start + first.length, end].map((it) => this.#cursor(it + shift));
    this.#selection = { start, end, first, cursors };
  }

  /** Shows the document's text. After an undo or redo, the caret goes to the end of the change. */
  show(patches: readonly Patch[] = []): void {
    if (this.isComposing) return;
    const { field } = this;
    const text = this.#displayed();
    const splice = patches.findLast((it) => it.action === "splice");
    const caret = splice && this.#displayed(splice.from + splice.text.length).length;
    const { from, to, insert } = difference(field.value, text, caret);
    if (from < to || insert) {
      const isCaret = field.selectionStart === field.selectionEnd;
      const ends = !this.#isTravelling && this.#resolveSelection(text);
      const direction = field.selectionDirection ?? undefined;
      field.setRangeText(insert, from, to, this.#isTravelling ? "end" : "preserve");
      if (ends) field.setSelectionRange(...ends, direction);
      // A caret inside the change would select it.
      else if (isCaret) field.selectionStart = field.selectionEnd;
    }
    this.shown = text;
    this.noteSelection();
  }

  /** Applies the field's edit to the document, which may have changes that the field lacks. */
  write(kind: string): void {
    const { field, document, shown } = this;
    const text = this.#displayed();
    const caret = field.selectionEnd ?? undefined;
    const { from, to, insert } = difference(shown, wellFormed(field.value), caret);
    const end = Math.max(0, Math.min(to + this.#shift(), text.length));
    // If another edit has changed the replaced characters, they stay.
    const start = text.endsWith(shown.slice(from, to), end) ? end - (to - from) : end;
    const splice = () => {
      document.splice(this.pointer, this.#offset(start), this.#offset(end), insert);
      this.#lastEdit = {
        step: document.lastStep,
        kind,
        cursor: this.#cursor(start + insert.length),
      };
      this.shown = field.value;
      this.noteSelection(start - from);
    };
    const last = this.#lastEdit;
    const isNext = last?.kind === kind && this.#resolve(last.cursor) === end;
    const amends = isNext && last.step === document.lastStep && insert !== " ";
    // An earlier listener may have written the edit.
    if (text === field.value) this.shown = text;
    else document.change(splice, amends ? "amend" : "step");
  }

  /** Returns the noted selection's place in `text`, unless the user has selected another range. */
  #resolveSelection(text: string): [number, number] | undefined {
    const noted = this.#selection;
    if (noted?.start !== this.field.selectionStart || noted.end !== this.field.selectionEnd) return;
    const [start, inner, end] = noted.cursors.map((it) => this.#resolve(it));
    if (start === undefined || inner === undefined || end === undefined) return;
    // A cursor follows the character before it, so `start` precedes the text inserted there.
    const width = text.endsWith(noted.first, inner) ? noted.first.length : 0;
    return [Math.max(start, inner - width), end];
  }

  /** Returns how far the changes that the field lacks have moved the end of the selection. */
  #shift(): number {
    const noted = this.#selection;
    if (!noted || this.shown === this.#displayed()) return 0;
    return (this.#resolve(noted.cursors[2]) ?? noted.end) - noted.end;
  }

  #cursor(position: number): string | undefined {
    const offset = this.#offset(position);
    return toCursors(this.document, this.pointer, { anchor: offset, head: offset })?.head;
  }

  #resolve(cursor?: string): number | undefined {
    const offset = cursor && !this.document.closed && this.document.resolve(this.pointer, cursor);
    return typeof offset === "number" ? this.#displayed(offset).length : undefined;
  }

  /** Converts a position to an offset in the document's text. */
  #offset(position: number): number {
    let offset = position;
    for (const { index } of this.#text().matchAll(/\r\n/g)) if (index < offset) offset += 1;
    return offset;
  }

  /** Returns the text before the offset `end`, with the line ends that the field can hold. */
  #displayed(end?: number): string {
    const lineEnd = this.field.type === "textarea" ? "\n" : " ";
    const text = this.#text().slice(0, end);
    return text.replace(/\r\n?|\n/g, lineEnd);
  }

  #text(): string {
    try {
      return this.document.text(this.pointer);
    } catch {
      // The document is closed, or the text is gone.
      return "";
    }
  }
}
