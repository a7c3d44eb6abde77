import type Quill from "quill";
import type { SharedDocument } from "../document.js";
import { otherSelections } from "../selections.js";

const LAYER = { position: "absolute", inset: "0", overflow: "hidden", pointerEvents: "none" };

const LABEL = {
  position: "absolute",
  bottom: "100%",
  padding: "0 4px",
  borderRadius: "3px 3px 3px 0",
  background: "inherit",
  color: "white",
  font: "600 10px/13px system-ui, sans-serif",
  whiteSpace: "nowrap",
};

/** Shows the selections of the others in a layer above the editor. */
export class Cursors {
  readonly layer: HTMLElement;

  constructor(private readonly quill: Quill) {
    this.layer = quill.addContainer("ql-remote-cursors");
    this.layer.ariaHidden = "true";
    Object.assign(this.layer.style, LAYER);
  }

  /** The editor must show the document's current text. */
  show(document: SharedDocument): void {
    const boxes = [];
    for (const { anchor, head, name, color } of otherSelections(document, "")) {
      const last = this.quill.getLength() - 1;
      const from = Math.min(anchor, head, last);
      const to = Math.min(Math.max(anchor, head), last);
      for (const it of this.#rectangles(from, to)) {
        boxes.push(this.#box("ql-remote-selection", it, `${color}30`));
      }
      const bounds = this.quill.selection.getBounds(Math.min(head, last));
      if (!bounds) continue;
      const line = new DOMRect(bounds.left - 1, bounds.top, 2, bounds.height);
      const caret = this.#box("ql-remote-cursor", line, color);
      const label = caret.appendChild(caret.ownerDocument.createElement("span"));
      label.textContent = name;
      Object.assign(label.style, LABEL);
      boxes.push(caret);
    }
    this.layer.replaceChildren(...boxes);
  }

  /** Returns one rectangle for each row of each piece of content in a range. */
  *#rectangles(from: number, to: number): Iterable<DOMRect> {
    const range = this.layer.ownerDocument.createRange();
    for (let at = from; at < to;) {
      const [leaf, after] = this.quill.getLeaf(at + 1);
      // After a line feed, the leaf is the first of the next line.
      const length = leaf && after > 0 ? Math.min(leaf.length() - after + 1, to - at) : 1;
      at += length;
      if (!leaf || after === 0) continue;
      range.setStart(...leaf.position(after - 1));
      range.setEnd(...leaf.position(after - 1 + length));
      yield* range.getClientRects();
    }
  }

  #box(className: string, bounds: DOMRect, background: string): HTMLElement {
    const origin = this.layer.getBoundingClientRect();
    const box = this.layer.ownerDocument.createElement("div");
    box.className = className;
    Object.assign(box.style, {
      position: "absolute",
      left: `${bounds.left - origin.left}px`,
      top: `${bounds.top - origin.top}px`,
      width: `${bounds.width}px`,
      height: `${bounds.height}px`,
      background,
    });
    return box;
  }
}
