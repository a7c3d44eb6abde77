import type { Connection } from "./connection.js";
import type { Database } from "./database.js";
import type { Link } from "./wasm.js";

/** The most closed documents that are uploaded at once. */
const MAX_UPLOADS = 4;

/** The time that another tab gets to upload its own edits. */
const GRACE_MS = 2000;

/** Uploads the documents that have unconfirmed chunks and are not open in this client. */
export class Uploads {
  readonly #active = new Map<string, { link: Link; marked: string[] }>();
  /** A deletion is final, so these documents are not read again. */
  readonly #deleted = new Set<string>();
  #queue = new Map<string, string[]>();
  #isReading = false;
  #timer?: ReturnType<typeof setTimeout>;

  constructor(
    private readonly database: Database,
    private readonly connection: Connection,
    private readonly isOpen: (name: string) => boolean,
  ) {}

  /** Looks for unconfirmed documents, until the database answers. */
  scan(): void {
    this.database.unconfirmed().then(
      (marks) => {
        for (const name of this.#active.keys()) if (!marks.has(name)) this.cancel(name);
        this.#queue = marks;
        this.advance();
      },
      () => this.scanLater(),
    );
  }

  scanLater(): void {
    clearTimeout(this.#timer);
    if (this.database.isEnabled) this.#timer = setTimeout(() => this.scan(), GRACE_MS);
  }

  /** Ends the finished uploads, and starts the next one. */
  advance(): void {
    let waiting = 0;
    for (const [name, { link, marked }] of this.#active) {
      const isStored = link.stored(link.edit_count());
      if (link.is_finished() && !isStored) this.#deleted.add(name);
      // An upload that has failed keeps trying, and lets the others go first.
      if (link.is_finished()) this.cancel(name);
      else if (!link.has_failed()) waiting += 1;
      if (isStored) this.#confirm(name, marked).catch(() => {});
    }
    for (const [name, marked] of this.#queue) {
      if (waiting >= MAX_UPLOADS || this.#isReading) return;
      this.#queue.delete(name);
      const isActive = marked.every((id) => this.#active.get(name)?.marked.includes(id));
      if (!isActive && !this.#deleted.has(name) && !this.isOpen(name)) void this.#start(name);
    }
  }

  cancel(name: string): void {
    this.#active.get(name)?.link.free();
    if (!this.#active.delete(name)) return;
    this.connection.device.remove(name);
    this.connection.wake();
  }

  /** Call this after closing the database. */
  close(): void {
    clearTimeout(this.#timer);
    this.#queue.clear();
    for (const name of this.#active.keys()) this.cancel(name);
  }

  async #start(name: string): Promise<void> {
    this.#isReading = true;
    try {
      const { bytes, marked } = await this.database.read(name);
      if (marked.length > 0 && this.database.isEnabled && !this.isOpen(name)) {
        this.cancel(name);
        this.#active.set(name, { link: this.connection.device.upload(name, bytes), marked });
      }
    } catch {
      // Opening the document reports an unreadable copy.
    }
    this.#isReading = false;
    this.connection.wake();
  }

  /** Another tab may have added or compacted chunks during the upload. Their marks stay. */
  #confirm(name: string, marked: string[]): Promise<void> {
    return this.database.update(name, (records) => marked.forEach((id) => records.unmark(id)));
  }
}
