import type { Connection } from "./connection.js";
import type { Copy, Database } from "./database.js";
import { checkArgument, checkBytes, CrdtError, type ErrorCode, withCode } from "./error.js";
import { decode, encode, encodeArguments } from "./json.js";
import { isInside } from "./pointer.js";
import { Saver } from "./saver.js";
import { FieldSteps } from "./steps.js";
import type { Change, Events, HistoryMode, JsonValue, Patch, Status } from "./types.js";
import { patched, shared } from "./value.js";
import { type Content, type Link, random } from "./wasm.js";

/** With more patches than this since the last read, the value is read whole. */
const MAX_UNAPPLIED = 1000;

type SyncStatus = Omit<Status, "error"> & { error: [ErrorCode, string] | null };

/** A handle, as its slot sees it. Only `notify` runs the application's code before it returns. */
export interface User {
  emit<K extends keyof Events>(event: K, value: Events[K]): void;
  notify(): void;
  settle(): void;
  end(reason: string): void;
}

/** The state that all handles of one document share. */
export class Slot {
  readonly link: Link;
  readonly saver: Saver;
  readonly users = new Set<User>();
  readonly steps = new FieldSteps();
  /** Set for the JSON types of this package, whose edits are known. */
  readonly jsonKind?: "json" | "records";
  status: Status;
  others: Events["presence"] = new Map();
  ownPresence: unknown = null;
  /** The version of the document after the last local edit. */
  editedVersion = 0;
  /** Whether the device has dropped the document. Nothing may then use its link or edit it. */
  isFreed = false;
  /** Whether a closed handle may read the content. The garbage collector then frees that. */
  isKept = false;
  /** The mode of the next edit within `SharedDocument.change`. */
  mode?: HistoryMode;
  #value: unknown;
  /** The patches that `#value` lacks, if they are known. */
  #unapplied?: Patch[];
  #viewError: CrdtError | null = null;
  #isPersistent: boolean;
  #version = 0;
  #linkVersion: string;
  readonly #seen = { version: 0, revision: -1, others: "[]" };

  constructor(
    readonly name: string,
    readonly type: string,
    readonly content: Content,
    storage: { database: Database; copy: Copy; error: CrdtError | null; isPersistent: boolean },
    private readonly connection: Connection,
    readonly onForgotten: () => void,
  ) {
    this.link = content.link();
    // A user's own struct can have the name of one of this package's types.
    const hasRecords =
      /^(RecordJson|Tree)$/.test(type) && this.call<string[]>("edits").includes("moveItem");
    if (hasRecords) this.jsonKind = "records";
    else if (type === "OrJson") this.jsonKind = "json";
    this.#linkVersion = this.link.version();
    this.#isPersistent = storage.isPersistent;
    this.saver = new Saver(this, storage.database, storage.copy, storage.error);
    this.status = this.#readStatus();
  }

  get value(): unknown {
    if (this.#unapplied?.length === 0) return this.#value;
    const next = this.#unapplied && patched(this.#value, this.#unapplied);
    try {
      this.#value = next ?? shared(this.#value, this.call("value", [], "incompatible"));
    } catch (error) {
      // The status reports the error, and a render can go on with the last value.
      if (this.#viewError && this.#value !== undefined) return this.#value;
      throw error;
    }
    // A whole value may include changes whose patches have yet to be published.
    const isPublished = next === this.#value || this.version === this.#seen.version;
    this.#unapplied = isPublished ? [] : undefined;
    return this.#value;
  }

  get lastStep(): number {
    return this.call("lastStep");
  }

  /** A number that grows whenever the contents have changed since it was last read. */
  get version(): number {
    const current = this.link.version();
    if (current !== this.#linkVersion) this.#version += 1;
    this.#linkVersion = current;
    return this.#version;
  }

  call<T>(method: string, values: unknown[] = [], code: ErrorCode = "invalidArgument"): T {
    return decode(withCode(code, () => this.content.call(method, encodeArguments(values))));
  }

  /** Calls a method that may change the document, even if it fails. */
  write<T>(
    origin: Change["origin"],
    method: string,
    values: unknown[] = [],
    run = () => this.call<T>(method, values),
  ): T {
    let redone: number | undefined;
    try {
      const result = run();
      // The redo of one text has its steps as an argument, and replaces no other text.
      if (method === "redo" && values.length === 0) redone = result as number;
      return result;
    } finally {
      const patches = this.#publish(origin, redone);
      if (patches.length > 0 && (method === "step" || method === "amend")) {
        // In `OrJson`, the edit of a missing text has the patch of the parent that it creates. A
        // user's own type can have any patches.
        const isOwnSplice = values[0] === null && !this.jsonKind;
        const edited = values[0] === null || values[0] === "setText" ? String(values[1]) : "";
        const step = this.lastStep;
        for (const { pointer } of patches) {
          this.steps.record(step, isOwnSplice || isInside(edited, pointer) ? edited : pointer);
        }
      }
      this.touch();
      this.notify();
    }
  }

  /** Runs the subscribers, unless a group of edits is in progress. */
  notify(): void {
    if (this.mode) return;
    this.steps.seal();
    [...this.users].forEach((user) => user.notify());
  }

  /** Undoes or redoes a step, and returns its ID. With a direct `pointer`, only its steps count. */
  travel(direction: "undo" | "redo", pointer?: string): number | null {
    this.#checkAccess();
    return this.write("undo", direction, pointer === undefined ? [] : [this.steps.of(pointer)]);
  }

  restore(version: Uint8Array): void {
    this.#checkAccess();
    checkArgument(!this.mode, "a restore is an undo step of its own; call it outside `change`");
    checkVersion(version);
    this.write("local", "step", [], () =>
      withCode("invalidArgument", () => this.content.restore(version)),
    );
  }

  /** Returns the value of a version, or its patches towards the version `to`. */
  view<T>(version: Uint8Array, to?: Uint8Array): T {
    checkVersion(version);
    if (to !== undefined) checkVersion(to);
    return decode(withCode("invalidArgument", () => this.content.view(version, to, random())));
  }

  /** Runs a named edit, or a splice. */
  edit(name: string | null, values: unknown[]): unknown {
    this.#checkAccess();
    // In the edits of this package's JSON types, `undefined` would be written as null.
    const required = name === "addNode" || name === "moveNode" ? values.slice(0, 2) : values;
    const missing = this.jsonKind ? required.indexOf(undefined) : -1;
    checkArgument(missing < 0, `argument ${missing + 1} of \`${name ?? "splice"}\` is undefined`);
    const result = this.write("local", this.mode ?? "step", [name, ...values]);
    if (this.mode === "step") this.mode = "amend";
    return result ?? undefined;
  }

  setPresence(value: unknown): void {
    const json = encode(value ?? null);
    withCode("overLimit", () => this.link.set_presence(json === "null" ? undefined : json));
    this.ownPresence = decode(json);
    this.touch();
  }

  setPersistent(isPersistent: boolean): void {
    this.#isPersistent = isPersistent;
    this.#publish("remote");
  }

  uploadWithheld(): void {
    this.link.upload_withheld();
    this.#publish("remote");
    this.touch();
  }

  touch(): void {
    this.connection.touch(this.name);
  }

  /** Tells the device that a user has left. */
  release(): void {
    if (this.users.size === 0) this.ownPresence = null;
    this.connection.device.release(this.name);
    this.connection.wake();
  }

  afterPoll(): void {
    if (this.#seen.revision !== this.link.revision()) this.#publish("remote");
  }

  afterSave(): void {
    if (this.isFreed) return;
    this.#publish("remote");
    this.touch();
  }

  free(): void {
    this.isFreed = true;
    this.link.free();
    if (!this.isKept) this.content.free();
  }

  #checkAccess(): void {
    if (!this.status.readOnly) return;
    throw new CrdtError("readOnly", `the token allows only reading the document "${this.name}"`);
  }

  /** Emits the events that are due, and returns the new patches. */
  #publish(origin: Change["origin"], redone?: number): Patch[] {
    this.#seen.revision = this.link.revision();
    const patches = this.#seen.version === this.version ? [] : this.#publishChange(origin, redone);
    const [status, others] = [this.#readStatus(), this.link.others()];
    if (describe(status) !== describe(this.status)) this.#emit("status", (this.status = status));
    if (others !== this.#seen.others) this.#emit("presence", (this.others = parseOthers(others)));
    this.#seen.others = others;
    for (const user of this.users) user.settle();
    return patches;
  }

  #publishChange(origin: Change["origin"], redone?: number): Patch[] {
    this.#seen.version = this.version;
    if (origin !== "remote") this.editedVersion = this.#seen.version;
    let patches: Patch[] = [];
    try {
      const found = this.call<Patch[]>("patches", [], "incompatible");
      if (found.length === 0 && !this.#viewError) return [];
      // After an error, the patches repeat changes that a listener may have read as text.
      const read = () => this.call<JsonValue>("value", [], "incompatible");
      patches = this.#viewError ? [{ action: "set", pointer: "", value: read() }] : found;
      this.#viewError = null;
    } catch (error) {
      if (!(error instanceof CrdtError)) throw error;
      this.#viewError = error;
    }
    const count = (this.#unapplied?.length ?? 0) + patches.length;
    if (this.#viewError || count > MAX_UNAPPLIED) this.#unapplied = undefined;
    this.#unapplied?.push(...patches);
    this.steps.follow({ origin, patches }, redone);
    this.#emit("change", { origin, patches });
    return patches;
  }

  #readStatus(): Status {
    const sync = decode<SyncStatus>(this.link.status());
    return Object.freeze({
      ...sync,
      savedLocally: !this.saver.error && this.saver.version >= this.editedVersion,
      persistent: this.#isPersistent,
      error: sync.error ? new CrdtError(...sync.error) : this.#viewError,
      storageError: this.saver.error,
    });
  }

  #emit<K extends keyof Events>(event: K, value: Events[K]): void {
    for (const user of this.users) user.emit(event, value);
  }
}

function checkVersion(version: unknown): void {
  checkBytes(version, "a version is the Uint8Array that `save` returns");
}

function describe(status: Status): string {
  return JSON.stringify([status, status.error?.message, status.storageError?.message]);
}

function parseOthers(json: string): Events["presence"] {
  const others = new Map<string, unknown>();
  for (const [id, value] of decode<[string, string | null][]>(json)) {
    try {
      if (value !== null) others.set(id, decode(value));
    } catch {
      // Any device can send any bytes.
    }
  }
  return others;
}
