import {
  Annotation,
  ChangeSet,
  type ChangeSpec,
  EditorSelection,
  type Text,
  Transaction,
} from "@codemirror/state";
import { type EditorView, logException, type ViewUpdate } from "@codemirror/view";
import { difference } from "../difference.js";
import type { SharedDocument } from "../document.js";
import { wellFormed } from "../json.js";
import { type Ends, isSelected, shareSelection, toCursors, toPositions } from "../selections.js";
import { Steps } from "../steps.js";
import { type Splice, Target } from "../target.js";
import type { HistoryMode } from "../types.js";
import { showCursors } from "./cursors.js";

/** A longer pause in typing starts a new undo step. */
const GROUP_MS = 500;

/** CodeMirror reads the end of a composition within this time. */
const COMPOSITION_END_MS = 60;

const fromDocument = Annotation.define<true>();

/**
 * Keeps an editor and a text equal.
 *
 * The editor's changes reach the document at once. The document's changes wait in `#pending`,
 * because an editor takes none during its own update, and one would end a composition.
 * Invariant: `#pending` turns `#shown` into the document's text.
 */
export class Binding {
  #shown: Text;
  #pending: ChangeSet;
  #isWriting = false;
  #isScheduled = false;
  #isDestroyed = false;
  #hasShared = false;
  #hasCursors = false;
  /** The last edit, while the next one can continue its undo step. */
  #last?: { time: number; kind?: string };
  #lastStep?: number;
  /** The selection before each undo step. */
  readonly #selections = new Steps<{ ranges: Ends<string>[]; mainIndex: number }>();
  readonly #target: Target;
  readonly #subscriptions: (() => void)[];

  constructor(
    private readonly view: EditorView,
    private readonly document: SharedDocument,
    private readonly pointer: string,
  ) {
    this.#target = new Target(document, pointer, (splices) => this.#collect(splices));
    this.#shown = view.state.doc;
    this.#pending = this.#compare();
    this.#subscriptions = [
      () => this.#target.release(),
      document.observe("presence", () => {
        if (this.#hasCursors || isSelected(document, pointer)) this.#schedule();
      }),
      document.observe("status", ({ readOnly }) => {
        // Any transaction makes the editor's state read the access again.
        if (readOnly !== view.state.readOnly) this.#schedule();
      }),
    ];
    this.#schedule();
  }

  update(update: ViewUpdate): void {
    for (const transaction of update.transactions) {
      if (transaction.annotation(fromDocument)) continue;
      if (transaction.docChanged) this.#write(transaction);
      else if (transaction.selection && !this.view.composing) this.#last = undefined;
      if (transaction.docChanged || transaction.selection) this.#schedule();
    }
    if (update.focusChanged) this.#schedule();
  }

  destroy(): void {
    this.#isDestroyed = true;
    for (const unsubscribe of this.#subscriptions) unsubscribe();
    if (this.#hasShared) this.document.updatePresence({ selection: undefined });
  }

  afterComposition(): void {
    setTimeout(() => this.#schedule(), COMPOSITION_END_MS);
  }

  /** Undoes or redoes a step of this text, and moves the selection to it. */
  travel(direction: "undo" | "redo"): void {
    if (this.document.closed) return;
    this.#flush();
    const { document, pointer } = this.#target;
    const step = this.#target.travel(direction);
    if (step === null || document.closed) return;
    const before = direction === "undo" ? this.#selections.get(step) : undefined;
    const restored = before?.ranges.flatMap((it) => toPositions(document, pointer, it) ?? []);
    const ranges = (restored ?? []).map((it) => EditorSelection.range(it.anchor, it.head));
    if (ranges.length === 0) {
      this.#pending.iterChangedRanges((...ends) => ranges.push(EditorSelection.cursor(ends[3])));
    }
    const mainIndex = Math.min(before?.mainIndex ?? Infinity, ranges.length - 1);
    this.#flush(ranges.length > 0 ? EditorSelection.create(ranges, mainIndex) : undefined);
  }

  #write(transaction: Transaction): void {
    const mode = this.#mode(transaction);
    const { ranges, mainIndex } = transaction.startState.selection;
    const cursors = mode === "step" ? ranges.flatMap((it) => this.#cursors(it) ?? []) : [];
    const typed = widen(transaction.changes, this.#shown);
    const changes = typed.map(this.#pending, true);
    this.#pending = this.#pending.map(typed);
    this.#shown = transaction.newDoc;
    let isExact = this.#pending.empty;
    const splice = (from: number, to: number, start: number, _end: number, inserted: Text) => {
      const text = wellFormed(inserted.toString());
      isExact &&= text === inserted.toString();
      this.#target.splice(start, start + to - from, text);
    };
    // The document's subscribers run after `write`, and their edits must be collected.
    const write = () => {
      const previous = this.document.lastStep;
      this.#isWriting = true;
      try {
        changes.iterChanges(splice);
      } finally {
        this.#isWriting = false;
      }
      const step = (this.#lastStep = this.document.lastStep);
      if (step !== previous) this.#selections.set(step, { ranges: cursors, mainIndex });
    };
    try {
      this.document.change(write, mode);
    } catch (error) {
      isExact = false;
      logException(transaction.state, error, "the document refused an edit");
    }
    if (!isExact) this.#repair();
  }

  #cursors({ anchor, head }: Ends): Ends<string> | undefined {
    const ends = { anchor: this.#pending.mapPos(anchor), head: this.#pending.mapPos(head) };
    return toCursors(this.document, this.#target.pointer, ends);
  }

  #mode(transaction: Transaction): HistoryMode {
    const last = this.#last;
    const time = transaction.annotation(Transaction.time) ?? 0;
    const kinds = ["input.type.compose", "input.type", "delete"];
    const kind = kinds.find((it) => transaction.isUserEvent(it));
    this.#last = { time, kind };
    if (!last || !kind || kind !== last.kind) return "step";
    if (this.document.closed || this.#lastStep !== this.document.lastStep) return "step";
    if (transaction.isUserEvent("input.type.compose.start")) return "step";
    return kind === "input.type.compose" || time - last.time < GROUP_MS ? "amend" : "step";
  }

  #collect(splices?: Splice[]): void {
    if (this.#isWriting) return;
    this.#schedule();
    if (!splices) return this.#repair();
    for (const { from, to, text } of splices) {
      const change = ChangeSet.of({ from, to, insert: text }, this.#pending.newLength, "\n");
      this.#pending = this.#pending.compose(change);
    }
  }

  /** Restores the invariant by comparing the texts. */
  #repair(): void {
    const expected = this.#pending.apply(this.#shown);
    this.#pending = this.#pending.compose(this.#compare(expected));
  }

  #compare(shown = this.#shown): ChangeSet {
    return ChangeSet.of(difference(shown.toString(), this.#target.text), shown.length, "\n");
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      if (!this.#isDestroyed) this.#flush();
    });
  }

  #flush(selection?: EditorSelection): void {
    const { view, document, pointer } = this;
    const changes = this.#pending;
    const line = view.state.doc.lineAt(view.state.selection.main.head);
    if (view.compositionStarted && changes.touchesRange(line.from, line.to)) return;
    this.#pending = ChangeSet.empty(changes.newLength);
    this.#shown = changes.apply(this.#shown);
    if (!view.compositionStarted) this.#hasCursors = isSelected(document, pointer);
    view.dispatch({
      changes,
      effects: view.compositionStarted ? [] : showCursors(document, pointer),
      annotations: [fromDocument.of(true), Transaction.remote.of(!selection)],
      filter: false,
      ...(selection && { selection, scrollIntoView: true }),
    });
    if (view.hasFocus && this.#pending.empty) {
      shareSelection(document, pointer, view.state.selection.main);
      this.#hasShared = true;
    }
  }
}

/** Extends each change that replaces half of a surrogate pair to the whole pair. */
function widen(changes: ChangeSet, old: Text): ChangeSet {
  const isInsidePair = (at: number) =>
    (old.sliceString(at - 1, at + 1).codePointAt(0) ?? 0) > 0xffff;
  const widened: ChangeSpec[] = [];
  changes.iterChanges((from, to, _start, _end, inserted) => {
    const [start, end] = [from - Number(isInsidePair(from)), to + Number(isInsidePair(to))];
    const insert = old.sliceString(start, from) + inserted.toString() + old.sliceString(to, end);
    const isValid = wellFormed(insert) === insert;
    widened.push(isValid ? { from: start, to: end, insert } : { from, to, insert: inserted });
  });
  return ChangeSet.of(widened, old.length, "\n");
}
