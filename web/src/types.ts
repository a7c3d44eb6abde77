import type { CrdtError } from "./error.js";

export type JsonValue = null | boolean | number | string | readonly JsonValue[] | JsonObject;
export type JsonObject = { readonly [key: string]: JsonValue | undefined };

/** A fixed token, or a function that returns a fresh one. */
export type Token = string | (() => string | Promise<string>);

/** The result of `import * as wasm` for a file that `wasm-bindgen --target web` has written. */
export interface WasmModule {
  default(options?: { module_or_path: ArrayBuffer }): Promise<unknown>;
  CrdtDevice: unknown;
}

/** A type that `export_document!` has exported, with the types of its value and its edits. */
export interface DocumentType<Value, Edits> {
  readonly name: string;
  /** Exists only for type inference. */
  readonly types?: [Value, Edits];
}

/** Names a type of your own module. */
export function documentType<Value = JsonValue, Edits = object>(
  name: string,
): DocumentType<Value, Edits> {
  return { name };
}

/** The edits of `OrJson`. Each takes a JSON Pointer, and changes nothing if it throws. */
export interface JsonEdits {
  /** Writes only the parts of `value` that differ. Creates missing parents as objects. */
  set(pointer: string, value: unknown): void;
  /** Writes a string in which concurrent splices merge. */
  setText(pointer: string, text: string): void;
  remove(pointer: string): void;
  insert(array: string, index: number, value: unknown): void;
  push(array: string, value: unknown): void;
  move(array: string, from: number, to: number): void;
}

/**
 * The edits of `recordJson`. Each takes a JSON Pointer, and changes nothing if it throws. In an
 * array, the token `id=x` selects the object whose field `id` is `x`.
 */
export interface RecordEdits {
  /** Replaces a value, and drops the concurrent edits in it. Its parent must exist. */
  set(pointer: string, value: unknown): void;
  /** Writes a string in which concurrent edits merge. Only the differing characters change. */
  setText(pointer: string, text: string): void;
  remove(pointer: string): void;
  insert(array: string, index: number, value: unknown): void;
  push(array: string, value: unknown): void;
  moveItem(item: string, to: number): void;
}

/** The edits of `tree`. A pointer into a node starts with `/nodes/ID/value`. */
export interface TreeEdits extends RecordEdits {
  /** Adds an object as a child of `parent`, by default as the last. Returns the new node's ID. */
  addNode(parent: string | null, value: object, index?: number): string;
  /** Moves a node with its subtree, by default to the end. Concurrent edits follow it. */
  moveNode(id: string, parent: string | null, index?: number): void;
  /** Removes a node with its subtree, even the nodes that others move out of it concurrently. */
  removeNode(id: string): void;
}

export interface TreeNode<Value> {
  readonly parent: string | null;
  readonly children: readonly string[];
  readonly value: Value;
}

/** The value of a `tree`. */
export interface TreeValue<Value> {
  readonly roots: readonly string[];
  readonly nodes: Readonly<Record<string, TreeNode<Value>>>;
}

/** An operation of a Quill delta. */
export interface DeltaOp {
  insert?: string | Record<string, unknown>;
  retain?: number | Record<string, unknown>;
  delete?: number;
  attributes?: Record<string, unknown>;
}

/** The edits of `RichText`. Each changes nothing if it throws. */
export interface RichTextEdits {
  applyDelta(delta: { ops: DeltaOp[] } | DeltaOp[]): void;
  /** Sets a format. The value `null` removes it. */
  format(from: number, to: number, key: string, value: JsonValue): void;
}

/** Rust's `crdt::OrJson`. A new document reads as `null`. */
export const OrJson = documentType<JsonValue, JsonEdits>("OrJson");

/** Rust's `crdt::RichText`. It reads as a Quill delta, and its text has the pointer `""`. */
export const RichText = documentType<{ ops: DeltaOp[] }, RichTextEdits>("RichText");

/**
 * Rust's `crdt::RecordJson`: an object in which a removal wins. A new document reads as `{}`, so
 * give it the fields of `Value` with `fillTemplate`. Nothing checks `Value` at run time.
 */
export const recordJson = <Value = JsonObject>() => documentType<Value, RecordEdits>("RecordJson");

/**
 * Rust's `crdt::Tree<RecordJson>`: objects of the type `Value` that can move between parents. Its
 * template is an array of `{ value, children }`.
 */
export const tree = <Value = JsonObject>() => documentType<TreeValue<Value>, TreeEdits>("Tree");

/** Marks a string as editable text, in a value or template for `recordJson` or `tree`. */
export const text = (string: string) => ({ $text: string });

/** The place of a node in a tree. */
export type Place = { parent: string | null; index: number };

/** A change to the value at a JSON Pointer. Its positions hold after the earlier patches. */
export type Patch = { pointer: string } & (
  | { action: "set"; value: JsonValue }
  | { action: "remove" }
  | { action: "splice"; from: number; to: number; text: string }
  | { action: "format"; from: number; to: number; attributes: JsonObject; embed: JsonValue }
  | { action: "insertItem"; id: string; index: number; value: JsonValue }
  | { action: "removeItem"; id: string; index: number }
  | { action: "moveItem"; id: string; from: number; to: number }
  | { action: "insertNode"; id: string; to: Place; value: JsonValue }
  | { action: "removeNode"; id: string; from: Place }
  | { action: "moveNode"; id: string; from: Place; to: Place }
);

export interface Change {
  /** Another tab counts as `remote`, and a redo as `undo`. */
  readonly origin: "local" | "remote" | "undo";
  /** Empty if the new value cannot be read; `status.error` then has the reason. */
  readonly patches: readonly Patch[];
}

/** Whether edits form a new undo step, continue the last step, or stay out of the history. */
export type HistoryMode = "step" | "amend" | "skip";

export interface Status {
  /** Whether this device has ever had the cluster's contents. Until then, it is "loading". */
  readonly loaded: boolean;
  /** Whether a node has the document open for this client. */
  readonly online: boolean;
  /** Whether a write quorum of the cluster holds all edits of this client. */
  readonly stored: boolean;
  /** Whether IndexedDB holds all edits of this client. */
  readonly savedLocally: boolean;
  /** Whether the token allowed only reading when a node last opened the document. Edits throw. */
  readonly readOnly: boolean;
  /** Whether edits from a time without write access wait for `uploadWithheld`. */
  readonly withheld?: boolean;
  /** Whether the browser has promised not to evict the storage. See `requestPersistence`. */
  readonly persistent?: boolean;
  /** The reason why the document does not sync. */
  readonly error: CrdtError | null;
  /** The reason why this device does not keep the document. */
  readonly storageError: CrdtError | null;
}

export interface Events {
  change: Change;
  status: Status;
  /** The values of the other clients, under random IDs. They are untrusted. */
  presence: ReadonlyMap<string, unknown>;
}
