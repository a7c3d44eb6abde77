import { Connection } from "./connection.js";
import { Database, marksOf, NO_COPY } from "./database.js";
import { SharedDocument } from "./document.js";
import { checkArgument, CrdtError, withCode } from "./error.js";
import { Jobs } from "./jobs.js";
import { decode, isRecord, wellFormed } from "./json.js";
import { Slot } from "./slot.js";
import type { DocumentType, Token, WasmModule } from "./types.js";
import { type Exports, INTERFACE, type Job, load, opener, random } from "./wasm.js";

export interface ClientOptions {
  /** The `ws://` or `wss://` URLs of the nodes. The client uses one at a time. */
  urls: readonly string[];
  token: Token;
  /** A name for the IndexedDB database, one per user and cluster. With `null`, nothing is kept. */
  storage: string | null;
  /** The module with the document types: your own, or one of `crdt-client/wasm/*`. */
  wasm?: WasmModule;
}

/** Keeps one user's documents on this device, and syncs them with any node of a cluster. */
export class Client {
  readonly #wasm: Exports;
  readonly #connection: Connection;
  readonly #database: Database;
  readonly #jobs: Jobs;
  readonly #slots = new Map<string, Slot>();
  readonly #listening = new AbortController();
  #isPersistent: boolean;
  #isUnloading = false;
  #closing?: Promise<void>;
  #closedReason = "the client is closed";
  /** Continues `close` once the device has finished its work. */
  #onClosed?: () => void;
  /** Counts the calls of `forget`, which outdate a copy that is being read. */
  #forgotten = 0;

  /** Creates a client, also offline. It uploads the edits that earlier clients have left. */
  static open(options: ClientOptions & { wasm: WasmModule }): Promise<Client> {
    return Client.create(options);
  }

  /** @internal */
  protected static async create(options: ClientOptions, fallback?: WasmModule): Promise<Client> {
    checkOptions(options);
    const module = options.wasm || fallback;
    const advice = 'pass a module such as `import * as wasm from "crdt-client/wasm/rich-text"`';
    checkArgument(module !== undefined, `crdt-client/core needs the option \`wasm\`; ${advice}`);
    const [wasm, isPersistent] = await Promise.all([load(module), askBrowser("persisted")]);
    return new this(wasm, options, isPersistent);
  }

  protected constructor(loaded: WasmModule, options: ClientOptions, isPersistent: boolean) {
    const { urls, token, storage } = options;
    // The package has no declaration of `Exports`, so the signature cannot name it.
    const wasm = loaded as Exports;
    this.#wasm = wasm;
    this.#database = new Database(storage ?? undefined, (name) => this.#afterOtherTab(name));
    const hasStorage = this.#database.isEnabled;
    let device;
    try {
      device = withCode("incompatible", () => new wasm.CrdtDevice(INTERFACE, random(), hasStorage));
    } catch (error) {
      this.#database.close();
      throw error;
    }
    this.#isPersistent = hasStorage && isPersistent;
    this.#jobs = new Jobs(device, this.#database, this.#slots);
    const run = (job: Job) => this.#jobs.run(job);
    this.#connection = new Connection(device, [...urls], token, run, () => this.#afterPoll());
    this.#connection.wake();
    const { signal } = this.#listening;
    const resume = () => void (this.#closing ?? (this.#connection.isPaused || this.reconnect()));
    const fail = () => this.#connection.fail("the browser is offline");
    globalThis.addEventListener?.("online", resume, { signal });
    globalThis.addEventListener?.("offline", fail, { signal });
    globalThis.addEventListener?.("pagehide", () => this.#rescue(), { signal });
    globalThis.addEventListener?.("pageshow", () => (this.#isUnloading = false), { signal });
    // A page freezes after all its `pagehide` listeners, whose edits are therefore still sent.
    const thaw = () => {
      this.#connection.isFrozen = false;
      resume();
    };
    globalThis.document?.addEventListener("freeze", () => this.#connection.freeze(), { signal });
    globalThis.document?.addEventListener("resume", thaw, { signal });
  }

  /** Opens the local copy of a document, or an empty one, without waiting for the network. */
  async document<Value, Edits>(
    type: DocumentType<Value, Edits>,
    name: string,
  ): Promise<SharedDocument<Value, Edits>> {
    this.#checkName(name);
    const open = opener(this.#wasm, type?.name);
    let copy = NO_COPY;
    let error = null;
    const forgotten = this.#forgotten;
    this.#publish();
    try {
      if (!this.#slots.has(name)) copy = await this.#database.read(name);
    } catch (failure) {
      error = failure as CrdtError;
    }
    this.#checkOpen();
    if (forgotten !== this.#forgotten) return this.document(type, name);
    this.#publish();
    const { device } = this.#connection;
    let slot = this.#slots.get(name);
    if (!slot) {
      const content = withCode("localCopy", () => open(name, random(), copy.bytes, marksOf(copy)));
      const storage = { database: this.#database, copy, error, isPersistent: this.#isPersistent };
      const onForgotten = () => this.#discard(name, "another tab has forgotten the document");
      slot = new Slot(name, type.name, content, storage, this.#connection, onForgotten);
      this.#slots.set(name, slot);
      device.insert(name, slot.link);
      // Another tab may have saved since the copy was read.
      this.#connection.noteStorageChange(name);
    } else if (slot.type === type.name) {
      device.acquire(name);
      this.#connection.wake();
    } else {
      throw new CrdtError("wrongType", `the document "${name}" is open as ${slot.type}`);
    }
    return new SharedDocument(slot);
  }

  /** Returns the names of the documents with edits that the cluster lacks, also closed ones. */
  async unconfirmed(): Promise<string[]> {
    const names = await this.#storedNames("unconfirmed");
    // The marks lag behind the documents that are being synced. A reader's status leaves out the
    // edits of other tabs.
    for (const { name, status } of this.#slots.values()) {
      if (!status.stored) names.add(name);
      else if (!status.readOnly) names.delete(name);
    }
    return [...names].sort();
  }

  /** Returns the names of the documents of which this device has a copy, also closed ones. */
  async localDocuments(): Promise<string[]> {
    const names = await this.#storedNames("all");
    for (const { name, status } of this.#slots.values()) {
      if (status.loaded || !status.stored) names.add(name);
    }
    return [...names].sort();
  }

  /**
   * Asks the browser never to evict the storage, and returns the answer, which `status.persistent`
   * shows too. The browser may ask the user. A worker cannot make this request.
   */
  async requestPersistence(): Promise<boolean> {
    this.#checkOpen();
    if (!this.#database.isEnabled) return false;
    this.#isPersistent = (await askBrowser("persist")) || (await askBrowser("persisted"));
    for (const slot of this.#slots.values()) slot.setPersistent(this.#isPersistent);
    return this.#isPersistent;
  }

  /**
   * Closes a document and deletes its local copy, even unconfirmed edits. The cluster keeps its
   * copy. Other tabs close the document too.
   */
  async forget(name: string): Promise<void> {
    this.#checkName(name);
    this.#checkOpen();
    this.#discard(name, "the application has forgotten the document");
    if (this.#database.isEnabled) await this.#database.update(name, (records) => records.forget());
    this.#database.announce(name);
  }

  /** Works offline until `reconnect`. */
  disconnect(): void {
    this.#connection.pause();
  }

  /** Connects again at once with a fresh token, and asks again for refused documents. */
  reconnect(): void {
    this.#connection.reconnect();
  }

  /**
   * Saves and closes all documents. Without storage, it gives a reachable node three seconds to
   * confirm the edits. Rejects with the code `storage` if it drops unconfirmed edits.
   */
  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  /**
   * Closes the client and deletes its storage. Other tabs close too. Without `discardEdits`, it
   * changes nothing and rejects if the cluster lacks some edits, or if the client is closed. It
   * cannot see the edits that another tab has not saved yet.
   */
  async erase({ discardEdits = false }: { discardEdits?: boolean } = {}): Promise<void> {
    const names = discardEdits ? [] : await this.unconfirmed();
    if (names.length > 0) {
      const advice = "await `stored`, or pass `discardEdits: true`";
      const message = `the edits of ${JSON.stringify(names)} are not confirmed; ${advice}`;
      throw new CrdtError("unconfirmed", message);
    }
    await this.close().catch(() => {});
    await this.#database.erase();
  }

  /** @internal Keeps Vue from wrapping the client in a proxy, which has no private fields. */
  get [Symbol.toStringTag](): string {
    return "Client";
  }

  #checkName(name: string): void {
    const isText = typeof name === "string" && wellFormed(name) === name;
    checkArgument(isText, "the name of a document must be a well-formed string");
    withCode("overLimit", () => this.#connection.device.check_name(name));
  }

  #checkOpen(): void {
    if (this.#closing) throw new CrdtError("closed", this.#closedReason);
  }

  async #storedNames(which: "all" | "unconfirmed"): Promise<Set<string>> {
    const names = this.#database.isEnabled ? await this.#database.names(which) : new Set<string>();
    this.#checkOpen();
    return names;
  }

  async #close(): Promise<void> {
    for (const slot of this.#slots.values()) {
      slot.users.forEach((user) => user.end(this.#closedReason));
    }
    this.#connection.device.close(performance.now());
    this.#connection.wake();
    await new Promise<void>((resolve) => (this.#onClosed = resolve));
    const dropped = [...this.#slots.values()].filter((it) => it.saver.error && !it.status.stored);
    this.#listening.abort();
    this.#connection.close();
    this.#database.close();
    for (const name of this.#slots.keys()) {
      this.#connection.device.remove(name);
      this.#free(name);
    }
    const cause = dropped[0]?.saver.error;
    if (!cause) return;
    const names = dropped.map(({ name }) => `"${name}"`).join(", ");
    const message = `the unconfirmed edits of ${names} were dropped, because ${cause.message}`;
    throw new CrdtError("storage", message, { cause });
  }

  #rescue(): void {
    this.#isUnloading = true;
    for (const slot of this.#slots.values()) slot.saver.rescue();
  }

  #afterPoll(): void {
    // The application's own `pagehide` listener may have edited.
    if (this.#isUnloading) this.#rescue();
    this.#publish();
    if (this.#onClosed && this.#connection.device.is_closed()) this.#onClosed();
  }

  /** Updates the slots that the device has changed, and frees those that it has dropped. */
  #publish(): void {
    const { device } = this.#connection;
    for (const name of decode<string[]>(device.take_changed())) {
      if (device.marks(name) !== undefined) {
        this.#slots.get(name)?.afterPoll();
        continue;
      }
      // The marks of another tab may be left.
      if (this.#slots.has(name)) this.#connection.noteStorageChange(name);
      this.#free(name);
    }
  }

  #afterOtherTab(name?: string): void {
    if (this.#database.isEnabled) {
      const names = name === undefined ? this.#slots.keys() : [name];
      for (const it of names) this.#connection.noteStorageChange(it);
      return;
    }
    if (this.#database.isErased) {
      this.#closedReason = "another tab has erased the storage";
      for (const name of this.#slots.keys()) this.#discard(name, this.#closedReason);
      void this.close().catch(() => {});
      this.disconnect();
      return;
    }
    this.#connection.device.lose_storage();
    this.#connection.wake();
    for (const slot of this.#slots.values()) {
      slot.saver.error = this.#database.failure();
      slot.afterSave();
    }
  }

  /** Closes a document without saving or uploading it. */
  #discard(name: string, reason: string): void {
    this.#forgotten += 1;
    this.#slots.get(name)?.users.forEach((user) => user.end(reason));
    this.#connection.device.remove(name);
    this.#connection.wake();
    this.#free(name);
  }

  #free(name: string): void {
    this.#slots.get(name)?.free();
    this.#slots.delete(name);
    this.#jobs.drop(name);
  }
}

/** Returns `false` where the browser lacks or refuses the method. */
async function askBrowser(method: "persist" | "persisted"): Promise<boolean> {
  try {
    return await navigator.storage[method]();
  } catch {
    return false;
  }
}

function checkOptions(options: unknown): void {
  checkArgument(isRecord(options), "`Client.open` takes `urls`, `token` and `storage`");
  const { urls, token, storage } = options;
  const isUrl = (url: unknown) => typeof url === "string" && /^wss?:\/\/\S+$/.test(url);
  const hasUrls = Array.isArray(urls) && urls.length > 0 && urls.every(isUrl);
  checkArgument(hasUrls, "`urls` must be an array of at least one ws:// or wss:// URL");
  const isToken = typeof token === "string" || typeof token === "function";
  checkArgument(isToken, "`token` must be a string or a function");
  const isName = storage === null || (typeof storage === "string" && storage !== "");
  checkArgument(
    isName,
    "`storage` must be a name, such as the user's ID, or null to keep no edits",
  );
}
