import { Connection } from "./connection.js";
import { type Copy, Database } from "./database.js";
import { SharedDocument } from "./document.js";
import { checkArgument, CrdtError, withCode } from "./error.js";
import { isRecord, wellFormed } from "./json.js";
import { Slot } from "./slot.js";
import type { DocumentType, Token, WasmModule } from "./types.js";
import { Uploads } from "./uploads.js";
import { type Exports, INTERFACE, load, opener, random } from "./wasm.js";

export interface ClientOptions {
  /** The `ws://` or `wss://` URLs of the nodes. The client uses one at a time. */
  urls: readonly string[];
  token: Token;
  /** A name for the IndexedDB database, one per user and cluster. Without it, nothing is kept. */
  storage?: string;
  /** Your own module, in place of the one with `Json` and `RichText`. */
  wasm?: WasmModule;
}

/** Keeps one user's documents on this device, and syncs them with any node of a cluster. */
export class Client {
  readonly #wasm: Exports;
  readonly #connection: Connection;
  readonly #database: Database;
  readonly #uploads: Uploads;
  readonly #hasStorage: boolean;
  readonly #slots = new Map<string, Slot>();
  readonly #listening = new AbortController();
  #closing?: Promise<void>;
  /** Counts the calls of `forget`, which outdate a copy that is being read. */
  #forgotten = 0;

  /** Creates a client, also offline. It uploads the edits that earlier clients have left. */
  static async open(options: ClientOptions): Promise<Client> {
    checkOptions(options);
    return new Client(await load(options.wasm), options);
  }

  private constructor(wasm: Exports, { urls, token, storage }: ClientOptions) {
    const device = withCode("incompatible", () => new wasm.CrdtDevice(INTERFACE, random()));
    this.#wasm = wasm;
    this.#hasStorage = storage !== undefined;
    this.#connection = new Connection(device, [...urls], token, () => this.#afterPoll());
    this.#database = new Database(storage, (name) => this.#afterOtherTab(name));
    this.#uploads = new Uploads(this.#database, this.#connection, (it) => this.#slots.has(it));
    this.#uploads.scan();
    const { signal } = this.#listening;
    const resume = () => this.#connection.isPaused || this.reconnect();
    const fail = () => this.#connection.fail("the browser is offline");
    globalThis.addEventListener?.("online", resume, { signal });
    globalThis.addEventListener?.("offline", fail, { signal });
  }

  /** Opens the local copy of a document, or an empty one, without waiting for the network. */
  async document<Value, Edits>(
    type: DocumentType<Value, Edits>,
    name: string,
  ): Promise<SharedDocument<Value, Edits>> {
    this.#checkName(name);
    const open = opener(this.#wasm, type?.name);
    let copy: Copy = { bytes: new Uint8Array(), ids: [], marked: [] };
    let error = null;
    const forgotten = this.#forgotten;
    try {
      if (!this.#slots.has(name)) copy = await this.#database.read(name);
    } catch (failure) {
      error = failure as CrdtError;
    }
    this.#checkOpen();
    if (forgotten !== this.#forgotten) return this.document(type, name);
    let slot = this.#slots.get(name);
    if (!slot) {
      const isStored = copy.marked.length === 0;
      const content = withCode("localCopy", () => open(name, random(), copy.bytes, isStored));
      const storage = { database: this.#database, copy, error };
      slot = new Slot(name, type.name, content, storage, this.#connection);
      this.#slots.set(name, slot);
      this.#uploads.cancel(name);
      this.#connection.device.insert(name, slot.link);
    } else if (slot.type !== type.name) {
      throw new CrdtError("wrongType", `the document "${name}" is open as ${slot.type}`);
    }
    slot.link.retry();
    this.#connection.wake();
    return new SharedDocument(slot);
  }

  /** Returns the names of the documents with edits that the cluster lacks, also closed ones. */
  async unconfirmed(): Promise<string[]> {
    const marks = this.#database.isEnabled ? await this.#database.unconfirmed() : undefined;
    this.#checkOpen();
    const names = new Set(marks?.keys());
    // The marks lag behind the documents that are being synced.
    for (const { name, status } of this.#slots.values()) {
      if (status.stored) names.delete(name);
      else names.add(name);
    }
    return [...names].sort();
  }

  /**
   * Closes a document and deletes its local copy, even unconfirmed edits. The cluster keeps its
   * copy. Another tab that has the document open saves it again.
   */
  async forget(name: string): Promise<void> {
    this.#checkName(name);
    this.#checkOpen();
    this.#forgotten += 1;
    this.#uploads.cancel(name);
    const slot = this.#slots.get(name);
    if (slot) {
      slot.saver.stop();
      slot.users.forEach((user) => user.close());
      this.#release(slot);
    }
    if (this.#database.isEnabled) await this.#database.update(name, (records) => records.clear());
    this.#uploads.cancel(name);
    this.#database.announce(name);
  }

  /** Works offline until `reconnect`. */
  disconnect(): void {
    this.#connection.pause();
  }

  /** Connects again at once with a fresh token, and asks again for refused documents. */
  reconnect(): void {
    this.#connection.reconnect();
    this.#uploads.scan();
  }

  /** Saves and closes all documents. Rejects if unconfirmed edits could not be saved. */
  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  /** Closes the client and deletes its storage, even unconfirmed edits. Other tabs stop saving. */
  async erase(): Promise<void> {
    await this.close().catch(() => {});
    await this.#database.erase();
  }

  #checkName(name: string): void {
    const isText = typeof name === "string" && wellFormed(name) === name;
    checkArgument(isText, "the name of a document must be a well-formed string");
    withCode("overLimit", () => this.#connection.device.check_name(name));
  }

  #checkOpen(): void {
    if (this.#closing) throw new CrdtError("closed", "the client is closed");
  }

  async #close(): Promise<void> {
    this.#listening.abort();
    this.#connection.close();
    const slots = [...this.#slots.values()];
    this.#slots.clear();
    for (const slot of slots) slot.users.forEach((user) => user.close());
    await Promise.all(slots.map(({ saver }) => saver.saveForUpload().then(() => saver.stop())));
    const unsafe = slots.find((slot) => slot.saver.error && !slot.status.stored);
    const error = this.#hasStorage && unsafe?.saver.error;
    this.#database.close();
    this.#uploads.close();
    for (const slot of slots) this.#release(slot);
    if (error) throw error;
  }

  #afterPoll(): void {
    for (const slot of this.#slots.values()) {
      slot.afterPoll();
      if (!slot.isFinished) continue;
      this.#release(slot);
      // The marks of another tab may be left.
      this.#uploads.scanLater();
    }
    this.#uploads.advance();
  }

  #afterOtherTab(name?: string): void {
    for (const slot of this.#slots.values()) {
      if (name === undefined || name === slot.name) void slot.saver.save();
    }
    if (name !== undefined && !this.#slots.has(name)) this.#uploads.scanLater();
  }

  #release(slot: Slot): void {
    this.#slots.delete(slot.name);
    this.#connection.device.remove(slot.name);
    this.#connection.wake();
    void slot.free();
  }
}

function checkOptions(options: unknown): void {
  checkArgument(isRecord(options), "`Client.open` takes an object with `urls` and `token`");
  const { urls, token, storage } = options;
  const isUrl = (url: unknown) => typeof url === "string" && /^wss?:\/\/\S+$/.test(url);
  const hasUrls = Array.isArray(urls) && urls.length > 0 && urls.every(isUrl);
  checkArgument(hasUrls, "`urls` must be an array of at least one ws:// or wss:// URL");
  const isToken = typeof token === "string" || typeof token === "function";
  checkArgument(isToken, "`token` must be a string or a function");
  const isName = storage === undefined || (typeof storage === "string" && storage !== "");
  checkArgument(isName, "`storage` must be a name, such as the ID of the user");
}
