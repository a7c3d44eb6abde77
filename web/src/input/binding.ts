import type { SharedDocument } from "../document.js";
import { type Splice, Target } from "../target.js";
import { type Field, Mirror } from "./mirror.js";

/** Passes the events of a field and the changes of a text to their mirror. */
export class Binding {
  isActive = false;
  readonly mirror: Mirror;
  readonly #target: Target;
  readonly #cleanups: (() => void)[] = [];
  /** Whether the text has changed while the binding was not active. */
  #isStale = true;
  #isWriting = false;
  #isReset = false;

  constructor(
    private readonly field: Field,
    private readonly document: SharedDocument,
    pointer: string,
  ) {
    this.#target = new Target(document, pointer, (splices) => this.#update(splices));
    const mirror = (this.mirror = new Mirror(field, this.#target));

    this.#listen("beforeinput", (event) => this.#prepare(event));
    this.#listen("input", (event) => this.#write(event));
    this.#listen("focus", () => mirror.isAltered && this.#showLater());
    this.#listen("keydown", (event) => this.#travel(event, shortcut(event)));
    this.#listen("selectionchange", () => mirror.isAltered || mirror.noteSelection());
    this.#listen("compositionstart", () => {
      this.#restore();
      mirror.isComposing = true;
    });
    this.#listen("compositionend", () => {
      mirror.isComposing = false;
      this.#update();
    });

    // React resets a form between the end of a binding and its renewal.
    const source = field.form ?? field.ownerDocument;
    const onReset = ({ target }: Event) => target === field.form && this.#expectReset();
    source.addEventListener("reset", onReset);
    this.#cleanups.push(() => source.removeEventListener("reset", onReset));
  }

  isFor(document: SharedDocument, pointer: string): boolean {
    return this.document === document && this.#target.given === pointer;
  }

  start(): void {
    this.isActive = true;
    if (this.#isStale) this.#update();
  }

  release(): void {
    this.#target.release();
    for (const cleanUp of this.#cleanups.splice(0)) cleanUp();
  }

  get #isEditable(): boolean {
    return !this.document.closed && !this.document.status.readOnly;
  }

  #listen<K extends keyof HTMLElementEventMap>(
    type: K,
    listener: (event: HTMLElementEventMap[K]) => unknown,
  ): void {
    const whileActive = (event: Event) =>
      this.isActive && listener(event as HTMLElementEventMap[K]);
    this.field.addEventListener(type, whileActive);
    this.#cleanups.push(() => this.field.removeEventListener(type, whileActive));
  }

  #update(splices?: Splice[]): void {
    this.#isStale = !this.isActive;
    if (this.#isStale || this.#isWriting) return;
    // The field's input event may be on its way. If a script has set the value, none follows.
    if (this.mirror.isAltered) this.#showLater();
    else this.mirror.show(splices);
  }

  /** The event precedes the reset. After a click on a reset button, so does the microtask. */
  #expectReset(): void {
    this.#isReset = true;
    queueMicrotask(() => this.isActive && this.mirror.isAltered && this.#restore());
    this.#showLater();
  }

  #restore(): boolean {
    this.#isReset = false;
    return this.mirror.restore();
  }

  #showLater(): void {
    setTimeout(() => this.isActive && (this.#restore() || this.mirror.show()));
  }

  #prepare(event: InputEvent): void {
    if (event.inputType === "historyUndo") return this.#travel(event, "undo");
    if (event.inputType === "historyRedo") return this.#travel(event, "redo");

    // The user has not seen the characters that a deletion would now remove.
    const isBlind = this.#restore() && event.inputType?.startsWith("delete");
    if (isBlind || !this.#isEditable) event.preventDefault();
    else this.mirror.noteSelection();
  }

  #write({ inputType = "" }: Partial<InputEvent>): void {
    this.#isWriting = true;
    try {
      if (this.#isReset || this.document.closed) this.#restore();
      else this.mirror.write(inputType);
    } finally {
      this.#isWriting = false;
      // This reverts a refused edit. A subscriber may have bound the field to another text.
      if (this.isActive) this.mirror.show();
      else this.#isStale = true;
    }
  }

  #travel(event: Event, direction?: "undo" | "redo"): void {
    if (!direction || this.mirror.isComposing) return;
    event.preventDefault();
    if (this.#isEditable && !this.field.readOnly) this.mirror.travel(direction);
  }
}

/** Recognizes the keys of undo and redo. The browser sends no `historyRedo`: its stack is empty. */
function shortcut(event: KeyboardEvent): "undo" | "redo" | undefined {
  if (event.altKey || !(event.ctrlKey || event.metaKey)) return;
  const isLatin = event.key < "\x80";
  const letter = isLatin ? event.key.toUpperCase() : event.code.replace("Key", "");
  if (letter === "Z") return event.shiftKey ? "redo" : "undo";
  if (letter === "Y" && !event.shiftKey && !navigator.platform.startsWith("Mac")) return "redo";
}
