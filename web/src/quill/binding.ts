import type { Delta, EmitterSource, default as Quill } from "quill";
import type { SharedDocument } from "../document.js";
import { reportLater } from "../error.js";
import { wellFormed } from "../json.js";
import { shareSelection } from "../selections.js";
import type { Change, DeltaOp, RichTextEdits } from "../types.js";
import { Cursors } from "./cursors.js";
import { displayed, newDelta, plainText } from "./display.js";

/** Typing starts a new undo step after this time, as in Quill's own history. */
const STEP_MS = 1000;

const REMOTE = "remote" as EmitterSource;

/**
 * Keeps an editor and a rich text equal.
 *
 * The editor's changes reach the document at once. The document's changes wait in `#pending`,
 * because the editor may have unreported input, or be in a composition.
 * Invariant: `#pending` turns the editor's text into one with the document's positions, which can
 * have one more line feed at its end.
 */
export class Binding {
  #pending: Delta;
  #isWriting = false;
  #isShowing = false;
  #isScheduled = false;
  #isDestroyed = false;
  /** Whether the editor may differ from the document. */
  #isStale = true;
  #hasDisabled = false;
  #hasShared = false;
  readonly #cursors: Cursors;
  readonly #cleanups: (() => unknown)[];

  constructor(
    private readonly quill: Quill,
    private readonly document: SharedDocument<{ ops: DeltaOp[] }, RichTextEdits>,
  ) {
    this.#pending = this.#compare();
    this.#cursors = new Cursors(quill);
    const schedule = () => this.#schedule();
    const onEvent = (event: string, change: unknown, old: unknown, source: EmitterSource) => {
      if (event === "text-change") this.#afterChange(change as Delta, old as Delta, source);
      schedule();
    };
    const resizes = new ResizeObserver(schedule);
    resizes.observe(quill.root);
    quill.root.addEventListener("scroll", schedule);
    quill.on("editor-change", onEvent);
    quill.on("composition-end", schedule);
    this.#cleanups = [
      () => resizes.disconnect(),
      () => quill.root.removeEventListener("scroll", schedule),
      () => quill.off("editor-change", onEvent),
      () => quill.off("composition-end", schedule),
      () => this.#cursors.layer.remove(),
      document.observe("change", (change) => this.#collect(change)),
      document.observe("presence", schedule),
      document.observe("status", schedule),
      this.#replaceHistory(),
    ];
    this.#flush();
  }

  destroy(): void {
    if (this.#isDestroyed) return;
    this.quill.update();
    this.#isDestroyed = true;
    for (const cleanUp of this.#cleanups) cleanUp();
    if (this.#hasDisabled) this.quill.enable();
    if (this.#hasShared && !this.document.closed) {
      this.document.updatePresence({ selection: undefined });
    }
  }

  /** The keys, the browser's menu and `history.undo` all call `history.change`. */
  #replaceHistory(): () => void {
    const { history } = this.quill;
    history.clear();
    history.cutoff();
    history.ignoreChange = true;
    history.change = (direction) => this.#travel(direction);
    return () => {
      history.ignoreChange = false;
      Reflect.deleteProperty(history, "change");
    };
  }

  #travel(direction: "undo" | "redo"): void {
    if (this.document.closed || this.document.status.readOnly) return;
    this.#flush();
    this.document.travel(direction);
    const { ops } = this.#pending;
    const end = this.#pending.length() - ops.reduce((sum, it) => sum + (it.delete ?? 0), 0);
    this.#flush();
    if (ops.length > 0 && !this.#isDestroyed) this.quill.setSelection(end, 0, "user");
  }

  #afterChange(change: Delta, old: Delta, source: EmitterSource): void {
    // The application's listeners run after this one, and their edits are the user's.
    if (source === REMOTE) this.#isShowing = false;
    else if (!this.#isShowing) this.#write(change, old);
  }

  #write(typed: Delta, old: Delta): void {
    const { document } = this;
    const { history } = this.quill;
    const pending = this.#pending;
    const ops = pending.transform(typed, true).ops.map((op) => {
      return typeof op.insert === "string" ? { ...op, insert: wellFormed(op.insert) } : op;
    });
    const continues = Date.now() - history.lastRecorded < STEP_MS;
    if (!continues) history.lastRecorded = Date.now();
    this.#isStale = true;
    this.#pending = typed.invert(old).compose(pending);
    // The document's subscribers run after `write`, and their edits must be collected.
    const write = () => {
      this.#isWriting = true;
      try {
        const { length } = document.text();
        if (length < old.length() + pending.changeLength()) {
          document.edit.applyDelta([{ retain: length }, { insert: "\n" }]);
        }
        document.edit.applyDelta(ops);
        this.#pending = typed.transform(pending, false);
      } finally {
        this.#isWriting = false;
      }
    };
    try {
      document.change(write, continues ? "amend" : "step");
    } catch (error) {
      reportLater(error);
    }
  }

  #collect({ origin, patches }: Change): void {
    if (this.#isWriting) return;
    if (origin !== "remote") this.quill.history.cutoff();
    this.#isStale = true;
    this.#schedule();
    for (const patch of patches) {
      if (patch.action === "set") {
        this.#pending = this.#compare();
        return;
      }
      if (patch.action !== "splice") continue;
      const splice = newDelta(this.quill).retain(patch.from).insert(patch.text);
      this.#pending = this.#pending.compose(splice.delete(patch.to - patch.from));
    }
  }

  #compare(): Delta {
    const shown = newDelta(this.quill).insert(plainText(this.quill.getContents()));
    return shown.diff(newDelta(this.quill).insert(this.document.text()));
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    const { quill, document } = this;
    if (this.#isDestroyed || quill.composition.isComposing) return;
    quill.update();
    // Reporting the input has run the application's code.
    if (this.#isDestroyed) return;
    this.#followAccess();
    if (document.closed) return;
    if (this.#isStale) this.#show();
    if (this.#isDestroyed || document.closed) return;
    this.#cursors.show(document);
    const range = quill.hasFocus() && quill.selection.getRange()[0];
    if (!range) return;
    shareSelection(document, "", { anchor: range.index, head: range.index + range.length });
    this.#hasShared = true;
  }

  #followAccess(): void {
    const readOnly = this.document.closed || this.document.status.readOnly;
    if (readOnly ? !this.quill.isEnabled() : !this.#hasDisabled) return;
    this.quill.enable(!readOnly);
    this.#hasDisabled = readOnly;
  }

  /** Quill does not apply every delta exactly, so each attempt is checked, and the next is coarser. */
  #show(): void {
    const { quill } = this;
    const wanted = () => displayed(quill, this.document.value.ops);
    const pending = this.#pending;
    this.#pending = newDelta(quill);
    this.#isStale = false;
    // The pending splices keep the selection in place where a comparison would be ambiguous.
    const first = wanted();
    const change = pending.compose(quill.getContents().compose(pending).diff(first));
    if (change.ops.length === 0) return;
    this.#update(() => quill.updateContents(change, REMOTE));
    const target = this.#isStale ? wanted() : first;
    const rest = quill.getContents().diff(target);
    if (rest.ops.length > 0) this.#update(() => quill.updateContents(rest, REMOTE));
    for (const contents of [target, newDelta(quill).insert(plainText(target))]) {
      if (plainText(quill.getContents()) === plainText(target)) break;
      const selection = quill.getSelection();
      this.#update(() => quill.setContents(contents, REMOTE));
      if (selection) quill.setSelection(selection, "silent");
    }
  }

  #update(update: () => unknown): void {
    this.#isShowing = true;
    try {
      update();
    } catch (error) {
      // A format has refused its value.
      this.quill.scroll.batchEnd();
      this.quill.editor.update(null);
      reportLater(error);
    }
    this.#isShowing = false;
  }
}
