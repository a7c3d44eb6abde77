import {
  checkArgument,
  checkBytes,
  CrdtError,
  reportLater,
  unlessRefused,
  withCode,
} from "./error.js";
import { isRecord } from "./json.js";
import type { Slot } from "./slot.js";
import type { Events, HistoryMode, JsonObject, JsonValue, Patch, Status } from "./types.js";
import { textIn } from "./value.js";

type Listeners = { [K in keyof Events]: Set<(value: Events[K]) => void> };

/** The result of a wait: success, failure, or `undefined` while that is open. */
type Outcome = true | CrdtError | undefined;

/**
 * A document that its client saves and syncs in the background. Edits apply at once, also offline.
 * A pointer is a JSON Pointer into `value`. Positions count UTF-16 units, as in strings.
 */
export class SharedDocument<Value = unknown, Edits = unknown> {
  /** The named edits of the document's type. */
  readonly edit: Edits;
  readonly #shared: Slot;
  readonly #listeners: Listeners = { change: new Set(), status: new Set(), presence: new Set() };
  readonly #waiters = new Set<() => void>();
  readonly #subscribers = new Set<() => void>();
  /** Whether the subscribers have yet to hear of an event. */
  #hasNews = false;
  /** What a closed handle reads as. */
  #last?: { status: Status & { error: CrdtError }; value: unknown; presence: Events["presence"] };

  /** @internal */
  constructor(slot: Slot) {
    this.#shared = slot;
    slot.users.add(this);
    const edits = slot.call<string[]>("edits").map((name) => {
      return [name, (...values: unknown[]) => this.#slot.edit(name, values)];
    });
    this.edit = Object.fromEntries(edits) as Edits;
  }

  get name(): string {
    return this.#shared.name;
  }

  get closed(): boolean {
    return !this.#shared.users.has(this);
  }

  /** The contents, as frozen plain data. A part that has not changed remains the same object. */
  get value(): Value {
    return (this.#last ?? this.#shared).value as Value;
  }

  /** A closed handle keeps its last status, but is offline with the error `closed`. */
  get status(): Status {
    return (this.#last ?? this.#shared).status;
  }

  /** The values of the other clients, which are untrusted. It is empty while offline. */
  get presence(): Events["presence"] {
    return this.#last?.presence ?? this.#shared.others;
  }

  get canUndo(): boolean {
    return !this.closed && this.#slot.call("canUndo");
  }

  get canRedo(): boolean {
    return !this.closed && this.#slot.call("canRedo");
  }

  /** Measures the sizes that the server limits. Call it on demand: it encodes the document. */
  sizes(): { contentBytes: number; historyBytes: number } {
    return this.#readable.call("sizes");
  }

  /** Returns the characters of a text. */
  text(pointer = ""): string {
    return this.#last ? textIn(this.#last.value, pointer) : this.#slot.call("text", [pointer]);
  }

  /** Returns a position that follows the edits of a text, and is valid on every device. */
  cursor(pointer: string, position: number): string {
    return this.#readable.call("cursor", [pointer, position]);
  }

  /** Returns the position of a cursor, or `null` if it is malformed or its text is missing. */
  resolve(pointer: string, cursor: unknown): number | null {
    return unlessRefused(() => this.#readable.call<number>("resolve", [pointer, cursor])) ?? null;
  }

  /** Replaces a range of a text. In `OrJson`, this creates a missing text. */
  splice(pointer: string, from: number, to: number, text = ""): void {
    this.#slot.edit(null, [pointer, from, to, text]);
  }

  /** Makes one undo step of the edits in a synchronous function. An error reverts none of them. */
  change<T>(edits: () => T, history: HistoryMode = "step"): T {
    const isMode = ["step", "amend", "skip"].includes(history);
    checkArgument(isMode, 'the history mode must be "step", "amend" or "skip"');
    const slot = this.#slot;
    const outer = slot.mode;
    if (outer && history !== "skip") return edits();
    slot.mode = history;
    try {
      return edits();
    } finally {
      slot.mode = outer;
      slot.notify();
    }
  }

  /** Adds initial content once, however many devices do so. Never change a template in use. */
  fillTemplate(template: unknown): void {
    this.#slot.write("local", "fillTemplate", [template]);
  }

  /** Adds a template once, from the bytes of Rust's `Doc::freeze_template`. */
  fillFrozenTemplate(frozen: Uint8Array): void {
    checkBytes(frozen, "a frozen template is a Uint8Array");
    this.#slot.write("local", "fillFrozenTemplate", [[...frozen]]);
  }

  /** Returns the whole document as bytes, to keep as a version. */
  save(): Uint8Array {
    return withCode("incompatible", () => this.#readable.content.save());
  }

  /** Returns the `value` that a saved version has. */
  valueAt(version: Uint8Array): Value {
    return this.#readable.view(version);
  }

  /** Returns the patches from one saved version to another, by default to the current contents. */
  compare(from: Uint8Array, to: Uint8Array = this.save()): readonly Patch[] {
    return this.#readable.view(from, to);
  }

  /** Restores the contents of a saved version as one undo step. Concurrent edits merge with it. */
  restoreVersion(version: Uint8Array): void {
    this.#slot.restore(version);
  }

  /** Reverts this client's last step that still has an effect. Returns `false` if none has. */
  undo(): boolean {
    return this.travel("undo") !== null;
  }

  /** Reverts the last undo that still has an effect. Returns `false` if none has. */
  redo(): boolean {
    return this.travel("redo") !== null;
  }

  /** Shows up to 4 KiB of JSON to the other clients. It is never stored. `null` removes it. */
  setPresence(value: JsonValue): void {
    if (!this.closed) this.#slot.setPresence(value);
  }

  /** Sets some fields of this client's presence, and keeps the others, such as a selection. */
  updatePresence(fields: JsonObject): void {
    if (this.closed) return;
    const { ownPresence } = this.#slot;
    this.#slot.setPresence({ ...(isRecord(ownPresence) ? ownPresence : {}), ...fields });
  }

  /**
   * Calls `listener` for each later event, in order, and returns a function that stops the calls.
   * A listener runs in a microtask, so it can read and edit the document.
   */
  on<K extends keyof Events>(event: K, listener: (value: Events[K]) => void): () => void {
    const isValid = Object.hasOwn(this.#listeners, event) && typeof listener === "function";
    checkArgument(isValid, '`on` takes "change", "status" or "presence", and a function');
    const defer = (value: Events[K]) => {
      queueMicrotask(() => {
        if (this.#listeners[event].has(defer)) listener(value);
      });
    };
    return this.observe(event, defer);
  }

  /**
   * Calls `listener` when the value, the status or the presence may have changed, and returns a
   * function that stops the calls. After a local edit, it runs before the edit or its `change`
   * returns, as a controlled input needs. Pass it unbound to React's `useSyncExternalStore`.
   */
  readonly subscribe = (listener: () => void): (() => void) => {
    checkArgument(typeof listener === "function", "`subscribe` takes a function");
    const subscriber = () => listener();
    this.#subscribers.add(subscriber);
    return () => void this.#subscribers.delete(subscriber);
  };

  /** Waits until the document has caught up with a node. Offline, this waits indefinitely. */
  synced(): Promise<void> {
    return this.#waitFor(() => this.#outcome(this.#slot.link.synced()));
  }

  /** Waits until the document has every edit that the cluster stored before this call. */
  async refresh(): Promise<void> {
    const ticket = this.#slot.link.refresh();
    this.#slot.touch();
    return this.#waitFor(() => this.#outcome(this.#slot.link.refreshed(ticket)));
  }

  /**
   * Lets the client upload the edits of `status.withheld`. Ask the user first, because they may be
   * stray keystrokes. `Client.forget` discards them instead.
   */
  uploadWithheld(): void {
    this.#slot.uploadWithheld();
  }

  /** Waits until a write quorum holds the edits so far. Rejects if the cluster refuses them. */
  async stored(): Promise<void> {
    const count = this.#slot.link.edit_count();
    return this.#waitFor(() => this.#outcome(this.#slot.link.stored(count)));
  }

  /** Waits until IndexedDB holds the current contents. Rejects if the last save has failed. */
  async savedLocally(): Promise<void> {
    const { saver, version } = this.#slot;
    return this.#waitFor(() => saver.error ?? (saver.version >= version || undefined));
  }

  /**
   * Ends this handle and its waits. Its edits are still saved and uploaded. It keeps its last
   * value, and its subscribers and status listeners run once more.
   */
  close(): void {
    this.#end("the application has closed it");
  }

  /** @internal Closes a handle that the application may still be rendering. */
  end(reason: string): void {
    this.#shared.isKept = true;
    this.#end(reason);
  }

  #end(reason: string): void {
    if (this.closed) return;
    const slot = this.#shared;
    const message = `this handle of the document "${this.name}" is closed: ${reason}`;
    const error = new CrdtError("closed", message);
    const status = Object.freeze({ ...slot.status, online: false, error });
    this.#last = { status, value: unlessRefused(() => slot.value), presence: new Map() };

    slot.users.delete(this);
    slot.release();
    this.#listeners.change.clear();
    this.#listeners.presence.clear();
    this.emit("status", status);
    this.settle();
  }

  /** @internal Calls `observer` synchronously. It must not edit or throw. */
  observe<K extends keyof Events>(event: K, observer: (value: Events[K]) => void): () => void {
    this.#listeners[event].add(observer);
    return () => void this.#listeners[event].delete(observer);
  }

  /** @internal */
  emit<K extends keyof Events>(event: K, value: Events[K]): void {
    for (const observer of this.#listeners[event]) observer(value);
    if (!this.#hasNews) queueMicrotask(() => this.notify());
    this.#hasNews = true;
  }

  /** @internal */
  notify(): void {
    if (!this.#hasNews) return;
    this.#hasNews = false;
    for (const subscriber of [...this.#subscribers]) {
      try {
        if (this.#subscribers.has(subscriber)) subscriber();
      } catch (error) {
        reportLater(error);
      }
    }
  }

  /** @internal Returns the ID of the step. With a direct `pointer`, only its steps count. */
  travel(direction: "undo" | "redo", pointer?: string): number | null {
    return this.#slot.travel(direction, pointer);
  }

  /** @internal Hides the steps so far from the undo of editors. */
  clearFieldSteps(): void {
    this.#shared.steps.clear();
  }

  /** @internal */
  get jsonKind(): Slot["jsonKind"] {
    return this.#shared.jsonKind;
  }

  /** @internal Keeps Vue from wrapping the handle in a proxy, which has no private fields. */
  get [Symbol.toStringTag](): string {
    return "SharedDocument";
  }

  /** @internal The ID of the latest new undo step. */
  get lastStep(): number {
    return this.#slot.lastStep;
  }

  /** @internal */
  settle(): void {
    for (const waiter of this.#waiters) waiter();
  }

  get #slot(): Slot {
    if (this.#last) throw this.#last.status.error;
    return this.#shared;
  }

  get #readable(): Slot {
    return this.#shared.isKept ? this.#shared : this.#slot;
  }

  #outcome(isOk: boolean | undefined): Outcome {
    return isOk === false ? (this.status.error ?? undefined) : isOk;
  }

  #waitFor(check: () => Outcome): Promise<void> {
    return new Promise((resolve, reject) => {
      const waiter = () => {
        const outcome = this.#last?.status.error ?? check();
        if (outcome === undefined) return;
        this.#waiters.delete(waiter);
        if (outcome === true) resolve();
        else reject(outcome);
      };
      this.#waiters.add(waiter);
      waiter();
    });
  }
}
