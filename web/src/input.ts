import type { SharedDocument } from "./document.js";
import { checkArgument } from "./error.js";
import { Binding } from "./input/binding.js";

type Field = HTMLInputElement | HTMLTextAreaElement;

/** The binding of each field. One that has ended stays briefly, so that a render can renew it. */
const bindings = new WeakMap<Field, { binding: Binding; end: () => void }>();

/** The binding that has just ended with the focus. React replaces a field that changes parents. */
let focused: Binding | undefined;

/**
 * Binds an `<input>` or `<textarea>` to the editable text at `pointer`, and returns a function that
 * ends the binding. The caret keeps its place while others type. Each word is one undo step, and
 * Ctrl+Z in the field reverts only the edits of this text. Resetting the form or setting the
 * field's `value` does not change the document. Binding a field again ends its earlier binding.
 *
 * The edits of others appear after an IME composition ends. If React replaces the field, the
 * composition ends unconverted. The types `email` and `number` have no selection, so they throw
 * `invalidArgument`; use `type="text"` with `inputmode`.
 */
export function bindInput(field: Field, document: SharedDocument, pointer: string): () => void {
  const hasSelection = field.selectionStart !== null;
  checkArgument(hasSelection, `\`bindInput\` cannot bind type="${field.type}"; use type="text"`);
  checkArgument(typeof pointer === "string", "`bindInput` takes a field, a document and a pointer");

  const last = bindings.get(field);
  last?.end();
  const isRenewed = last?.binding.isFor(document, pointer);
  const binding = isRenewed ? last!.binding : new Binding(field, document, pointer);

  const isCurrent = () => bindings.get(field)?.end === end;
  const end = () => {
    if (!isCurrent() || !binding.isActive) return;
    binding.isActive = false;
    if (field.ownerDocument.activeElement === field) focused = binding;
    queueMicrotask(() => {
      if (!binding.isActive) binding.release();
      if (bindings.get(field)?.binding.isActive === false) bindings.delete(field);
      focused = undefined;
    });
  };

  bindings.set(field, { binding, end });
  binding.start();
  if (!last && focused?.isFor(document, pointer)) binding.mirror.takeFocus(focused.mirror);
  return end;
}
