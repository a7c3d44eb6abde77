// One user's IndexedDB database. Both of its object stores have the key [document, chunk ID].
// `chunks` has the bytes. `unconfirmed` marks the chunks with edits that the cluster may lack.

import { CrdtError } from "./error.js";
import { random } from "./wasm.js";

const [CHUNKS, MARKS] = ["chunks", "unconfirmed"];

/** A browser can leave a request to open a database unanswered. */
const OPEN_TIMEOUT_MS = 10_000;

/** Starts the ID of a chunk that was saved before the device had the cluster's contents. */
const LOADING = "loading-";

/** Returns whether none of these chunks has the cluster's contents. */
export const areLoading = (ids: Iterable<string>) => [...ids].every((id) => id.startsWith(LOADING));

type Key = [document: string, id: string];

/** All chunks of a document, concatenated, with their IDs and the IDs of the marked ones. */
export interface Copy {
  bytes: Uint8Array;
  ids: string[];
  marked: string[];
}

export class Database {
  readonly #name: string;
  readonly #canExist: boolean;
  #channel?: BroadcastChannel;
  #connection?: Promise<IDBDatabase>;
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

  /** Runs `work` in a transaction, and waits until it is durable. `work` awaits only `Records`. */
  update<T>(document: string, work: (records: Records) => T | Promise<T>): Promise<T> {
    return this.#transact("readwrite", (it) => work(new Records(it, document)));
  }

  read(document: string): Promise<Copy> {
    return this.#transact("readonly", async (transaction) => {
      const records = new Records(transaction, document);
      const { ids, marked } = await records.list();
      return { ids, marked, bytes: await records.read(ids) };
    });
  }

  /** Returns the IDs of the marked chunks, by document. */
  unconfirmed(): Promise<Map<string, string[]>> {
    return this.#transact("readonly", async (transaction) => {
      const keys = (await result(transaction.objectStore(MARKS).getAllKeys())) as Key[];
      const marks = new Map<string, string[]>();
      for (const [document, id] of keys) marks.set(document, [...(marks.get(document) ?? []), id]);
      return marks;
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
      try {
        if (transaction) transaction.abort();
        else this.#disconnect();
      } catch {
        // The transaction has already ended.
      }
      const reason = this.#refusal ?? String(cause);
      throw new CrdtError("storage", `edits are not kept on this device: ${reason}`, { cause });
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
    database.onversionchange = () => {
      this.close("another client has erased or upgraded the storage");
      this.onChange();
    };
    database.onclose = () => {
      this.#disconnect();
      this.onChange();
    };
    return database;
  }

  #disconnect(): void {
    this.#connection?.then((it) => it.close()).catch(() => {});
    this.#connection = undefined;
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

  async list(): Promise<Omit<Copy, "bytes">> {
    // An array sorts after every string.
    const range = IDBKeyRange.bound([this.document], [this.document, []]);
    const idsIn = async (store: IDBObjectStore) =>
      ((await result(store.getAllKeys(range))) as Key[]).map(([, id]) => id);
    const [ids, marked] = await Promise.all([idsIn(this.#chunks), idsIn(this.#marks)]);
    return { ids, marked };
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
    const id = (isLoading ? LOADING : "") + random().toString(36);
    this.#chunks.add(chunk, [this.document, id]);
    if (isMarked) this.#marks.add(true, [this.document, id]);
    return id;
  }

  remove(id: string): void {
    this.#chunks.delete([this.document, id]);
    this.unmark(id);
  }

  async clear(): Promise<void> {
    const { ids, marked } = await this.list();
    for (const id of new Set([...ids, ...marked])) this.remove(id);
  }

  unmark(id: string): void {
    this.#marks.delete([this.document, id]);
  }
}

function result<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error ?? new Error("a request failed"));
  });
}

function completion(transaction: IDBTransaction): Promise<void> {
  return new Promise((resolve, reject) => {
    transaction.oncomplete = () => resolve();
    transaction.onabort = () => reject(transaction.error ?? new Error("a transaction was aborted"));
  });
}
