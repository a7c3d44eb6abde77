// Shows the selections of the others.

import { StateEffect, StateField } from "@codemirror/state";
import { Decoration, type DecorationSet, EditorView, WidgetType } from "@codemirror/view";
import type { SharedDocument } from "../document.js";
import { otherSelections } from "../selections.js";

const replace = StateEffect.define<DecorationSet>();

const field = StateField.define({
  create: () => Decoration.none,
  update(cursors, { effects, changes }) {
    for (const effect of effects) if (effect.is(replace)) return effect.value;
    return cursors.map(changes);
  },
  provide: (it) => EditorView.decorations.from(it),
});

const theme = EditorView.baseTheme({
  ".cm-remoteCursor": {
    position: "relative",
    margin: "0 -1px",
    borderLeft: "2px solid var(--color)",
    pointerEvents: "none",
  },
  ".cm-remoteCursor::after": {
    content: "attr(data-name)",
    position: "absolute",
    bottom: "90%",
    left: "-2px",
    padding: "0 4px",
    borderRadius: "3px 3px 3px 0",
    background: "var(--color)",
    color: "white",
    font: "600 10px/13px system-ui, sans-serif",
    whiteSpace: "nowrap",
    overflow: "hidden",
  },
});

export const remoteCursors = [field, theme];

/** Returns the effect that shows the selections of the others in the document's current text. */
export function showCursors(document: SharedDocument, pointer: string): StateEffect<DecorationSet> {
  const ranges = [];
  for (const { anchor, head, name, color } of otherSelections(document, pointer)) {
    ranges.push(Decoration.widget({ widget: new Caret(name, color), side: -1 }).range(head));
    if (anchor === head) continue;
    const attributes = { class: "cm-remoteSelection", style: `background-color: ${color}30` };
    const mark = Decoration.mark({ attributes });
    ranges.push(mark.range(Math.min(anchor, head), Math.max(anchor, head)));
  }
  return replace.of(Decoration.set(ranges, true));
}

class Caret extends WidgetType {
  constructor(
    readonly name: string,
    readonly color: string,
  ) {
    super();
  }

  override eq(other: Caret): boolean {
    return other.name === this.name && other.color === this.color;
  }

  toDOM(view: EditorView): HTMLElement {
    const caret = view.dom.ownerDocument.createElement("span");
    caret.className = "cm-remoteCursor";
    caret.dataset.name = this.name;
    caret.ariaHidden = "true";
    caret.style.setProperty("--color", this.color);
    return caret;
  }
}
