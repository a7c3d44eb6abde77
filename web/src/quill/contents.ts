import type { Delta, default as Quill } from "quill";
import type { SharedDocument } from "../document.js";
import type { DeltaOp, Patch } from "../types.js";
import { plainText } from "../value.js";
import { displayed, newDelta } from "./display.js";

/** With more patches than this in one change, reading the whole value is faster. */
const MAX_PATCHES = 50;

/** Whole lines as the editor should show them. `to` is infinite if they include the last one. */
export interface Lines {
  from: number;
  to: number;
  wanted: Delta;
}

/** A copy of a rich text that follows its patches, and knows which lines have changed. */
export class Contents {
  text!: string;
  #delta!: Delta;
  #changed?: { from: number; to: number };

  constructor(
    private readonly quill: Quill,
    private readonly document: SharedDocument<{ ops: DeltaOp[] }>,
  ) {
    this.#read();
  }

  apply(patches: readonly Patch[]): void {
    if (patches.length > MAX_PATCHES) return this.#read();
    for (const patch of patches) {
      const change = newDelta(this.quill);
      if (patch.action === "splice") {
        const { from, to, text } = patch;
        change
          .retain(from)
          .insert(text)
          .delete(to - from);
        this.text = this.text.slice(0, from) + text + this.text.slice(to);
        if (this.#changed) this.#changed.to = change.transformPosition(this.#changed.to);
        this.touch(from, from + text.length);
      } else if (patch.action === "format" && patch.embed === null) {
        change.retain(patch.from).retain(patch.to - patch.from, patch.attributes);
        this.touch(patch.from, patch.to);
      } else {
        return this.#read();
      }
      this.#delta = this.#delta.compose(change);
    }
  }

  /** Notes that the editor may differ in a range, by default anywhere. */
  touch(from = 0, to = Infinity): void {
    const old = this.#changed ?? { from, to };
    this.#changed = { from: Math.min(old.from, from), to: Math.max(old.to, to) };
  }

  /** Returns the lines that have been touched since the last call. */
  takeLines(): Lines | undefined {
    const { text } = this;
    const changed = this.#changed;
    if (!changed) return;
    this.#changed = undefined;

    // A range at the very end belongs to the last line.
    const first = Math.min(changed.from, text.length - 1);
    const from = first > 0 ? text.lastIndexOf("\n", first - 1) + 1 : 0;
    const end = text.indexOf("\n", changed.to) + 1;
    const to = end > 0 && end < text.length ? end : Infinity;
    return { from, to, wanted: displayed(this.quill, this.#delta.slice(from, to).ops) };
  }

  whole(): Delta {
    return displayed(this.quill, this.#delta.ops);
  }

  #read(): void {
    this.#delta = newDelta(this.quill, [...this.document.value.ops]);
    this.text = plainText(this.#delta);
    this.touch();
  }
}
