// One user's IndexedDB database. Both of its object stores have the key [document, chunk ID].
// `chunks` has the bytes. `unconfirmed` marks the chunks with edits that the cluster may lack.
//
// Earlier versions of the package can share the database. None lists the further keys in `chunks`:
// [0, document] has the `Access` of a document, [1] has the device's record of replicas, and
// [2, document, generation] records that a generation of the document's copy was forgotten.

import { CrdtError } from "./error.js";
import { LOADING, random, READ_ONLY, UNCONFIRMED, WITHHELD } from "./wasm.js";

const [CHUNKS, MARKS] = ["chunks", "unconfirmed"];

/** A browser can leave a request to open a database unanswered. */
const OPEN_TIMEOUT_MS = 10_000;

/** Starts the ID of a chunk that was saved before the device had the cluster's contents. */
const LOADING_PREFIX = "loading-";

const REPLICAS_KEY = [1];
const accessKey = (document: string) => [0, document];
const forgottenKey = (document: string, generation: number) => [2, document, generation];

/** Returns whether none of these chunks has the cluster's contents. */
export const areLoading = (ids: Iterable<string>) =>
  [...ids].every((id) => id.startsWith(LOADING_PREFIX));

type Key = [document: string, id: string];

export interface Access {
  isReadOnly?: boolean;
  /** Whether the marked chunks must not be uploaded, or a tab has since allowed that. */
  edits?: "withheld" | "released";
}

/** The IDs of all chunks of a document, and of the marked ones. */
export interface Listing {
  ids: string[];
  marked: string[];
  access: Access;
  /** The number of times that the document has been forgotten. */
  generation: number;
}

/** A listing with its chunks, concatenated. */
export type Copy = Listing & { bytes: Uint8Array };

export const NO_COPY: Copy = {
  bytes: new Uint8Array(),
  ids: [],
  marked: [],
  access: {},
  generation: 0,
};

/** Returns the bits of a copy's marks. */
export function marksOf({ ids, marked, access }: Listing): number {
  let marks = areLoading(ids) ? LOADING : 0;
  if (access.isReadOnly) marks |= READ_ONLY;
  if (marked.length > 0) marks |= UNCONFIRMED;
  if (marked.length > 0 && access.edits === "withheld") marks |= WITHHELD;
  return marks;
}

export class Database {
  /** Whether another client has deleted the database. */
  isErased = false;
  readonly #name: string;
  readonly #canExist: boolean;
  #channel?: BroadcastChannel;
  #connection?: Promise<IDBDatabase>;
  /** The connection once it is open, and the transactions that `commitNow` may abort. */
  #opened?: IDBDatabase;
  readonly #abortable = new Set<IDBTransaction>();
  /** The reason why the database must not be opened. */
  #refusal?: string;

  /** `onChange` gets a document that another tab has saved, or nothing if all may be gone. */
  constructor(
    user: string | undefined,
    private readonly onChange: (document?: string) => void,
  ) {
    this.#name = `crdt-client/${user}`;
    if (user === undefined) {
      this.#refusal = "the client has no `storage`";
    } else if (!("indexedDB" in globalThis)) {
      this.#refusal = "this environment has no IndexedDB";
    } else {
      this.#channel = new BroadcastChannel(this.#name);
      this.#channel.onmessage = ({ data }) => onChange(String(data));
    }
    this.#canExist = this.isEnabled;
  }

  /** Whether another attempt can succeed after an error. */
  get isEnabled(): boolean {
    return this.#refusal === undefined;
  }

  /** Returns the error for a failed request. */
  failure(cause?: unknown): CrdtError {
    const reason = this.#refusal ?? String(cause);
    return new CrdtError("storage", `edits are not kept on this device: ${reason}`, { cause });
  }

  /** Runs `work` in a transaction, and waits until it is durable. `work` awaits only `Records`. */
  update<T>(document: string, work: (records: Records) => T | Promise<T>): Promise<T> {
    return this.#transact("readwrite", (it) => work(new Records(it, document)));
  }

  /** Like `update`, for work that is tried again after a failure. It gives way to `commitNow`. */
  updateOrYield<T>(document: string, work: (records: Records) => Promise<T>): Promise<T> {
    return this.#transact("readwrite", (transaction) => {
      this.#abortable.add(transaction);
      return work(new Records(transaction, document));
    });
  }

  /** Writes without a further turn of the page, if possible. */
  commitNow(document: string, write: (records: Records) => void): void {
    this.#abortable.forEach(abort);
    try {
      const transaction = this.#opened?.transaction([CHUNKS, MARKS], "readwrite", {
        durability: "strict",
      });
      if (!transaction) return;
      write(new Records(transaction, document));
      transaction.commit?.();
      this.announce(document);
    } catch {
      // The status already says that the edits are not saved.
    }
  }

  /** Reads the copy of a document. With `isForUpload`, a confirmed copy counts as none. */
  read(document: string, isForUpload = false): Promise<Copy> {
    return this.#transact("readonly", async (transaction) => {
      const records = new Records(transaction, document);
      const listing = await records.list();
      if (isForUpload && listing.marked.length === 0) return NO_COPY;
      return { ...listing, bytes: await records.read(listing.ids) };
    });
  }

  /** Returns the names of the documents that have chunks, or that have marked chunks. */
  names(which: "all" | "unconfirmed"): Promise<Set<string>> {
    return this.#transact("readonly", async (transaction) => {
      const keys = await keysIn(transaction.objectStore(which === "all" ? CHUNKS : MARKS));
      return new Set(keys.map(([document]) => document));
    });
  }

  replicas(): Promise<Uint8Array> {
    return this.#transact("readonly", async (transaction) => {
      const bytes: unknown = await result(transaction.objectStore(CHUNKS).get(REPLICAS_KEY));
      return bytes instanceof Uint8Array ? bytes : new Uint8Array();
    });
  }

  /** Saves the record of replicas. After a restore, it also marks every chunk of a writer. */
  record(replicas: Uint8Array, isRestored: boolean): Promise<void> {
    return this.#transact("readwrite", async (transaction) => {
      const chunks = transaction.objectStore(CHUNKS);
      chunks.put(replicas, REPLICAS_KEY);
      if (!isRestored) return;
      for (const document of new Set((await keysIn(chunks)).map(([it]) => it))) {
        const records = new Records(transaction, document);
        const { ids, access } = await records.list();
        if (!access.isReadOnly) ids.forEach((id) => records.mark(id));
      }
    });
  }

  announce(document: string): void {
    this.#channel?.postMessage(document);
  }

  close(reason = "the client is closed"): void {
    this.#refusal ??= reason;
    this.#channel?.close();
    this.#channel = undefined;
    this.#disconnect();
  }

  async erase(): Promise<void> {
    try {
      if (this.#canExist) await result(indexedDB.deleteDatabase(this.#name));
    } catch (cause) {
      throw new CrdtError("storage", `the storage was not erased: ${String(cause)}`, { cause });
    }
  }

  async #transact<T>(
    mode: IDBTransactionMode,
    work: (it: IDBTransaction) => T | Promise<T>,
  ): Promise<T> {
    let transaction: IDBTransaction | undefined;
    try {
      if (this.#refusal) throw new Error(this.#refusal);
      const database = await (this.#connection ??= this.#connect());
      transaction = database.transaction([CHUNKS, MARKS], mode, { durability: "strict" });
      return (await Promise.all([work(transaction), completion(transaction)]))[0];
    } catch (cause) {
      if (transaction) abort(transaction);
      else this.#disconnect();
      throw this.failure(cause);
    } finally {
      if (transaction) this.#abortable.delete(transaction);
    }
  }

  async #connect(): Promise<IDBDatabase> {
    const request = indexedDB.open(this.#name, 1);
    request.onupgradeneeded = () => {
      for (const store of [CHUNKS, MARKS]) request.result.createObjectStore(store);
    };
    const database = await new Promise<IDBDatabase>((resolve, reject) => {
      const timer = setTimeout(() => {
        request.onsuccess = () => request.result.close();
        reject(new Error(`IndexedDB did not open within ${OPEN_TIMEOUT_MS} ms`));
      }, OPEN_TIMEOUT_MS);
      void result(request)
        .then(resolve, reject)
        .finally(() => clearTimeout(timer));
    });
    // A tab that saved again would undo the user's logout.
    database.onversionchange = ({ newVersion }) => {
      this.isErased = newVersion === null;
      this.close("another client has erased or upgraded the storage");
      this.onChange();
    };
    database.onclose = () => {
      this.#disconnect();
      this.onChange();
    };
    return (this.#opened = database);
  }

  #disconnect(): void {
    this.#connection?.then((it) => it.close()).catch(() => {});
    this.#connection = this.#opened = undefined;
  }
}

/** The records of one document within a transaction. */
export class Records {
  readonly #chunks: IDBObjectStore;
  readonly #marks: IDBObjectStore;

  constructor(
    transaction: IDBTransaction,
    private readonly document: string,
  ) {
    this.#chunks = transaction.objectStore(CHUNKS);
    this.#marks = transaction.objectStore(MARKS);
  }

  async list(): Promise<Listing> {
    // An array sorts after every string.
    const range = IDBKeyRange.bound([this.document], [this.document, []]);
    const idsIn = async (store: IDBObjectStore) => (await keysIn(store, range)).map(([, id]) => id);
    const forgotten = IDBKeyRange.bound(
      forgottenKey(this.document, 0),
      forgottenKey(this.document, Infinity),
    );
    const [ids, marked, access, generation] = await Promise.all([
      idsIn(this.#chunks),
      idsIn(this.#marks),
      result(this.#chunks.get(accessKey(this.document))) as Promise<Access | undefined>,
      result(this.#chunks.count(forgotten)),
    ]);
    // Version 0.1.2 leaves the access of a forgotten document behind.
    return { ids, marked, access: (ids.length > 0 && access) || {}, generation };
  }

  async read(ids: string[]): Promise<Uint8Array> {
    const requests = ids.map((id) => result(this.#chunks.get([this.document, id])));
    const chunks = (await Promise.all(requests)) as Uint8Array[];
    const all = new Uint8Array(chunks.reduce((sum, chunk) => sum + chunk.length, 0));
    let offset = 0;
    for (const chunk of chunks) {
      all.set(chunk, offset);
      offset += chunk.length;
    }
    return all;
  }

  /** Returns the new ID. It is random, because a counter would start again in a cleared store. */
  add(chunk: Uint8Array, isMarked: boolean, isLoading: boolean): string {
    const id = (isLoading ? LOADING_PREFIX : "") + random().toString(36);
    this.#chunks.add(chunk, [this.document, id]);
    if (isMarked) this.mark(id);
    return id;
  }

  remove(id: string): void {
    this.#chunks.delete([this.document, id]);
    this.unmark(id);
  }

  async forget(): Promise<void> {
    const { ids, marked, generation } = await this.list();
    for (const id of new Set([...ids, ...marked])) this.remove(id);
    this.setAccess({});
    this.#chunks.put(true, forgottenKey(this.document, generation));
  }

  /** Fails the transaction if `generation` was forgotten. After `commit`, Firefox ignores that. */
  requireCurrent(generation: number): void {
    const key = forgottenKey(this.document, generation);
    this.#chunks.add(true, key);
    this.#chunks.delete(key);
  }

  setAccess(access: Access): void {
    if (access.isReadOnly || access.edits) this.#chunks.put(access, accessKey(this.document));
    else this.#chunks.delete(accessKey(this.document));
  }

  mark(id: string): void {
    this.#marks.put(true, [this.document, id]);
  }

  unmark(id: string): void {
    this.#marks.delete([this.document, id]);
  }
}

/** By default, this lists the keys of all documents. A number sorts before every string. */
function keysIn(store: IDBObjectStore, range = IDBKeyRange.lowerBound([""])): Promise<Key[]> {
  return result(store.getAllKeys(range)) as Promise<Key[]>;
}

function result<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error ?? new Error("a request failed"));
  });
}

function abort(transaction: IDBTransaction): void {
  try {
    transaction.abort();
  } catch {
    // The transaction has already ended.
  }
}

function completion(transaction: IDBTransaction): Promise<void> {
  return new Promise((resolve, reject) => {
    transaction.oncomplete = () => resolve();
    transaction.onabort = () => reject(transaction.error ?? new Error("a transaction was aborted"));
  });
}
