import { difference } from "../difference.js";
import { unlessRefused } from "../error.js";
import { wellFormed } from "../json.js";
import type { Splice, Target } from "../target.js";

export type Field = HTMLInputElement | HTMLTextAreaElement;

/**
 * Keeps a field and a text equal, and the selection between the same characters.
 *
 * The field's edits reach the document at once. The document's changes wait during a composition,
 * because a change would end it. Positions count a CRLF as one character, as the field does.
 */
export class Mirror {
  /** The field's value after the last `show` or `write`. */
  #shown: string;
  isComposing = false;
  #isTravelling = false;
  #hasCaretMoved = false;
  /** The cursors are at the start, after the `first` selected character, and at the end. */
  #selection?: { start: number; end: number; first: string; cursors: (string | undefined)[] };
  #lastEdit?: { step: number; kind: string; cursor?: string };

  constructor(
    private readonly field: Field,
    private readonly target: Target,
  ) {
    this.#shown = field.value;
  }

  /** Whether the field has a change that the mirror has not handled. */
  get isAltered(): boolean {
    return this.field.value !== this.#shown;
  }

  /** Reverts what a script or a reset has done to the field. Returns whether there was anything. */
  restore(): boolean {
    if (!this.isAltered) return false;
    // A selection would make the next key delete text that the user no longer saw as selected.
    const caret = this.#hasCaretMoved ? this.#resolve(this.#selection?.cursors[2]) : undefined;

    // Setting the value has ended any composition, and puts the caret at the end.
    this.isComposing = false;
    this.field.value = this.#displayed();
    this.#shown = this.field.value;
    if (caret !== undefined) this.field.setSelectionRange(caret, caret);
    this.noteSelection();
    return true;
  }

  /** Continues the typing in the field of `old`, if that field has left the page. */
  takeFocus(old: Mirror): void {
    const { activeElement, body } = this.field.ownerDocument;
    if (old.field.isConnected || activeElement !== body) return;
    this.#lastEdit = old.#lastEdit;
    const { selectionStart, selectionEnd } = old.field;
    const [start, end] = old.#resolveSelection(this.#shown) ?? [selectionStart, selectionEnd];
    this.field.focus();
    this.field.setSelectionRange(start, end);
    this.noteSelection();
  }

  travel(direction: "undo" | "redo"): void {
    this.#isTravelling = true;
    try {
      this.target.travel(direction);
    } finally {
      this.#isTravelling = false;
    }
  }

  noteSelection(shift = this.#shift()): void {
    const start = this.field.selectionStart ?? 0;
    const end = this.field.selectionEnd ?? 0;
    const [first = ""] = this.field.value.slice(start, end);
    const atEnd = this.#cursor(end + shift);
    const cursors = [start, start + first.length, end].map((position) => {
      return position === end ? atEnd : this.#cursor(position + shift);
    });
    this.#selection = { start, end, first, cursors };
    this.#hasCaretMoved ||= end > 0;
  }

  /** Shows the document's text. After an undo or redo, the caret goes to the end of the change. */
  show(splices: Splice[] = []): void {
    if (this.isComposing) return;
    const { field } = this;
    const text = this.#displayed();
    const splice = splices.at(-1);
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
    this.#shown = field.value;
    this.noteSelection();
  }

  /** Applies the field's edit to the document, which may have changes that the field lacks. */
  write(kind: string): void {
    const { field, target } = this;
    const { document } = target;
    const shown = this.#shown;
    const text = this.#displayed();
    const caret = field.selectionEnd ?? undefined;
    const { from, to, insert } = difference(shown, wellFormed(field.value), caret);
    const end = Math.max(0, Math.min(to + this.#shift(), text.length));
    // If another edit has changed the replaced characters, they stay.
    const start = text.endsWith(shown.slice(from, to), end) ? end - (to - from) : end;
    const splice = () => {
      target.splice(this.#offset(start), this.#offset(end), insert);
      this.#lastEdit = {
        step: document.lastStep,
        kind,
        cursor: this.#cursor(start + insert.length),
      };
      this.#shown = field.value;
      this.noteSelection(start - from);
    };
    const last = this.#lastEdit;
    const isNext = last?.kind === kind && this.#resolve(last.cursor) === end;
    const amends = isNext && last.step === document.lastStep && insert !== " ";
    // An earlier listener may have written the edit.
    if (text === field.value) this.#shown = text;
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
    if (!noted || this.#shown === this.#displayed()) return 0;
    return (this.#resolve(noted.cursors[2]) ?? noted.end) - noted.end;
  }

  #cursor(position: number): string | undefined {
    const { document, pointer } = this.target;
    return unlessRefused(() => document.cursor(pointer, this.#offset(position)));
  }

  #resolve(cursor?: string): number | undefined {
    const offset = cursor && this.target.document.resolve(this.target.pointer, cursor);
    return typeof offset === "number" ? this.#displayed(offset).length : undefined;
  }

  /** Converts a position to an offset in the document's text. */
  #offset(position: number): number {
    if (!this.target.text.includes("\r")) return position;
    let offset = position;
    for (const { index } of this.target.text.matchAll(/\r\n/g)) if (index < offset) offset += 1;
    return offset;
  }

  /** Returns the text before the offset `end`, with the line ends that the field can hold. */
  #displayed(end?: number): string {
    const lineEnd = this.field.type === "textarea" ? "\n" : " ";
    const text = this.target.text.slice(0, end);
    if (lineEnd === "\n" && !text.includes("\r")) return text;
    return text.replace(/\r\n?|\n/g, lineEnd);
  }
}
