import type Quill from "quill";
import type { SharedDocument } from "./document.js";
import { checkArgument } from "./error.js";
import { Binding } from "./quill/binding.js";
import type { DeltaOp, RichTextEdits } from "./types.js";

/**
 * Binds a Quill 2 editor to a `RichText` document, which replaces the editor's contents and its
 * history. Returns a function that ends the binding.
 *
 * The editor shares its selection as the presence field `selection`. It shows the selections of
 * others with their presence fields `name` and `color` (`#rrggbb`). The editor is disabled while
 * the document is read-only. The document's changes reach the editor with the source `"remote"`.
 * A video appears only if the editor's `formats` or `registry` list it.
 * Bind before you add an `editor-change` listener that edits.
 *
 * Quill's `history` and its options `userOnly` and `delay` act on the document's undo steps. Edits
 * through Quill's API are shared too. Formats and embeds that the editor does not know stay in the
 * document.
 */
export function bindQuill(
  quill: Quill,
  document: SharedDocument<{ ops: DeltaOp[] }, RichTextEdits>,
): () => void {
  const isRichText = typeof document?.edit?.applyDelta === "function";
  checkArgument(isRichText, "`bindQuill` takes a Quill editor and a `RichText` document");
  const binding = new Binding(quill, document);
  return () => binding.destroy();
}
