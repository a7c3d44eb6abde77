import {
  EditorState,
  type Extension,
  Facet,
  Prec,
  StateField,
  Transaction,
} from "@codemirror/state";
import { type Command, EditorView, keymap, ViewPlugin } from "@codemirror/view";
import { Binding } from "./codemirror/binding.js";
import { remoteCursors } from "./codemirror/cursors.js";
import type { SharedDocument } from "./document.js";
import { locate } from "./pointer.js";

const plugins = Facet.define<ViewPlugin<Binding>>();

/** Reverts this user's last edit of this text. It replaces the command of `@codemirror/commands`. */
export const undo: Command = (view) => travel(view, "undo");

/** Reverts the last undo. */
export const redo: Command = (view) => travel(view, "redo");

/**
 * Binds an editor to the text at `pointer`, which replaces the editor's contents and its history.
 *
 * The editor shares its selection as the presence field `selection`. It shows the selections of
 * others with their presence fields `name` and `color` (`#rrggbb`). The editor is read-only while
 * the document is.
 */
export function sharedText(document: SharedDocument, pointer = ""): Extension {
  // CodeMirror would only log the error for a wrong pointer.
  const mayBeMissing = document.jsonKind && pointer.startsWith("/");
  if (!mayBeMissing || (locate(document.value, pointer)?.value ?? null) !== null)
    document.text(pointer);

  const plugin = ViewPlugin.define((view) => new Binding(view, document, pointer), {
    eventObservers: {
      compositionend() {
        this.afterComposition();
      },
    },
  });
  const whileOpen = EditorState.changeFilter.of(() => !document.closed);
  const overrides = Prec.highest([lineEnds, history, followAccess(document)]);
  return [plugin, plugins.of(plugin), whileOpen, remoteCursors, overrides];
}

/** With write access this provides no value, so that the application's own `readOnly` counts. */
function followAccess(document: SharedDocument): Extension {
  const isReadOnly = () => document.status.readOnly;
  const field = StateField.define({ create: isReadOnly, update: isReadOnly });
  return [field, EditorState.readOnly.computeN([field], (it) => (it.field(field) ? [true] : []))];
}

function travel(view: EditorView, direction: "undo" | "redo"): boolean {
  const [plugin] = view.state.facet(plugins);
  const binding = plugin && view.plugin(plugin);
  if (!view.state.readOnly) binding?.travel(direction);
  return Boolean(binding);
}

/** By default, CodeMirror counts "\r\n" as one position. */
const lineEnds = [
  EditorState.lineSeparator.of("\n"),
  EditorView.clipboardInputFilter.of((text) => text.replace(/\r\n?/g, "\n")),
];

const history = [
  EditorState.transactionExtender.of(() => ({ annotations: Transaction.addToHistory.of(false) })),
  keymap.of([
    { key: "Mod-z", run: undo, shift: redo },
    { win: "Ctrl-y", linux: "Ctrl-y", run: redo },
  ]),
  EditorView.domEventHandlers({
    beforeinput({ inputType }, view) {
      if (inputType === "historyUndo") return undo(view);
      return inputType === "historyRedo" && redo(view);
    },
  }),
];
