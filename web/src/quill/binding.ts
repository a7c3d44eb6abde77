import type { Delta, EmitterSource, default as Quill } from "quill";
import { difference } from "../difference.js";
import type { SharedDocument } from "../document.js";
import { reportLater } from "../error.js";
import { wellFormed } from "../json.js";
import { shareSelection } from "../selections.js";
import type { Change, DeltaOp, HistoryMode, RichTextEdits } from "../types.js";
import { plainText } from "../value.js";
import { Contents } from "./contents.js";
import { Cursors } from "./cursors.js";
import { newDelta } from "./display.js";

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
  /** Whether the editor still has another text from before the binding. */
  #isReplaced: boolean;
  #hasDisabled = false;
  #hasShared = false;
  readonly #contents: Contents;
  readonly #cursors: Cursors;
  readonly #cleanups: (() => unknown)[];

  constructor(
    private readonly quill: Quill,
    private readonly document: SharedDocument<{ ops: DeltaOp[] }, RichTextEdits>,
  ) {
    // Input that the editor has yet to report belongs to its old contents.
    quill.update();
    this.#contents = new Contents(quill, document);
    this.#pending = this.#compare();
    this.#isReplaced = this.#pending.ops.length > 0;
    this.#cursors = new Cursors(quill);
    const schedule = () => this.#schedule();
    const onEvent = (event: string, change: unknown, old: unknown, source: EmitterSource) => {
      if (event === "text-change") this.#afterChange(change as Delta, old as Delta, source);
      if (source !== REMOTE) schedule();
    };
    // jsdom has no layout to observe.
    const resizes = globalThis.ResizeObserver && new ResizeObserver(schedule);
    resizes?.observe(quill.root);
    quill.root.addEventListener("scroll", schedule);
    quill.on("editor-change", onEvent);
    quill.on("composition-end", schedule);
    this.#cleanups = [
      () => resizes?.disconnect(),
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
    if (this.#hasShared) this.document.updatePresence({ selection: undefined });
  }

  /** The keys, the browser's menu and `history.undo` all call `history.change`. */
  #replaceHistory(): () => void {
    const { history } = this.quill;
    history.clear();
    history.cutoff();
    history.ignoreChange = true;
    history.change = (direction) => this.#travel(direction);
    history.clear = () => {
      this.document.clearFieldSteps();
      history.cutoff();
    };
    return () => {
      history.ignoreChange = false;
      Reflect.deleteProperty(history, "change");
      Reflect.deleteProperty(history, "clear");
    };
  }

  #travel(direction: "undo" | "redo"): void {
    if (this.document.closed || this.document.status.readOnly || !this.quill.isEnabled()) return;
    this.#flush();
    this.document.travel(direction, "");
    const { ops } = this.#pending;
    const end = endOf(this.#pending);
    this.#flush();
    if (ops.length > 0 && !this.#isDestroyed) this.quill.setSelection(end, 0, "user");
  }

  #afterChange(change: Delta, old: Delta, source: EmitterSource): void {
    // The application's listeners run after this one, and their edits are the user's.
    if (source === REMOTE) this.#isShowing = false;
    else if (!this.#isShowing) this.#write(change, old, source);
  }

  #write(typed: Delta, old: Delta, source: EmitterSource): void {
    const { document } = this;
    const pending = this.#pending;
    const change = pending.transform(typed, true);
    const ops = change.ops.map((op) => {
      return typeof op.insert === "string" ? { ...op, insert: wellFormed(op.insert) } : op;
    });
    const { length } = this.#contents.text;

    // The document's subscribers run after `write`, and their edits must be collected.
    const write = () => {
      this.#isWriting = true;
      try {
        if (length < old.length() + pending.changeLength()) {
          document.edit.applyDelta([{ retain: length }, { insert: "\n" }]);
        }
        document.edit.applyDelta(ops);
        this.#pending = typed.transform(pending, false);
        this.#contents.touch(startOf(change), endOf(change));
      } catch (error) {
        revert();
        reportLater(error);
      }
      this.#isWriting = false;
    };
    const revert = () => {
      this.#pending = typed.invert(old).compose(pending);
      this.#contents.touch();
    };
    if (document.closed) revert();
    else document.change(write, this.#mode(source));
  }

  /** Groups edits as Quill's own history does. */
  #mode(source: EmitterSource): HistoryMode {
    const { history } = this.quill;
    const { delay = 0, userOnly } = history["options"];
    if (userOnly && source !== "user") return "skip";
    if (Date.now() - history.lastRecorded < delay) return "amend";
    history.lastRecorded = Date.now();
    return "step";
  }

  #collect({ origin, patches }: Change): void {
    this.#contents.apply(patches);
    if (this.#isWriting) return;
    if (origin !== "remote") this.quill.history.cutoff();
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
    const { from, to, insert } = difference(
      plainText(this.quill.editor.delta),
      this.#contents.text,
    );
    return newDelta(this.quill)
      .retain(from)
      .insert(insert)
      .delete(to - from)
      .chop();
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
    this.#show();
    if (this.#isDestroyed) return;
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

  /** Brings the lines that may differ up to date. */
  #show(): void {
    const { quill } = this;
    const lines = this.#contents.takeLines();
    if (!lines) return;
    const pending = this.#pending;
    this.#pending = newDelta(quill);

    if (this.#isReplaced) {
      this.#isReplaced = false;
      this.#update(() => quill.setContents(lines.wanted, REMOTE));
      if (!isEqual(quill.editor.delta, lines.wanted)) this.#repair();
      return;
    }

    // The pending splices keep the selection in place where a comparison would be ambiguous.
    const { delta } = quill.editor;
    const spliced = pending.ops.length > 0 ? delta.compose(pending) : delta;
    const rest = spliced.slice(lines.from, lines.to).diff(lines.wanted);
    const change = pending.compose(newDelta(quill).retain(lines.from).concat(rest)).chop();
    if (change.ops.length === 0) return;
    const applied = this.#update(() => quill.updateContents(change, REMOTE));
    if (!applied || !isEqual(applied, change)) this.#repair();
  }

  /** Quill does not apply every delta exactly, so each attempt is checked, and the next is coarser. */
  #repair(): void {
    if (this.#isDestroyed) return;
    const { quill } = this;
    const target = this.#contents.whole();
    this.#pending = newDelta(quill);
    const rest = quill.getContents().diff(target);
    if (rest.ops.length > 0) this.#update(() => quill.updateContents(rest, REMOTE));
    for (const contents of [target, newDelta(quill).insert(plainText(target))]) {
      if (plainText(quill.getContents()) === plainText(target)) break;
      const selection = quill.getSelection();
      this.#update(() => quill.setContents(contents, REMOTE));
      if (selection) quill.setSelection(selection, "silent");
    }
  }

  #update(update: () => Delta): Delta | undefined {
    this.#isShowing = true;
    try {
      return update();
    } catch (error) {
      // A format has refused its value.
      this.quill.scroll.batchEnd();
      this.quill.editor.update(null);
      reportLater(error);
    } finally {
      this.#isShowing = false;
    }
  }
}

function startOf({ ops: [first] }: Delta): number {
  return typeof first?.retain === "number" && !first.attributes ? first.retain : 0;
}

/** Returns the position at which a change ends, in the changed text. */
function endOf(change: Delta): number {
  return change.length() - change.ops.reduce((sum, op) => sum + (op.delete ?? 0), 0);
}

function isEqual(one: Delta, other: Delta): boolean {
  const { AttributeMap } = one.constructor as typeof Delta;
  const isSame = (op: DeltaOp, index: number) =>
    !AttributeMap.diff({ ...op }, { ...other.ops[index] });
  return one.ops.length === other.ops.length && one.ops.every(isSame);
}
