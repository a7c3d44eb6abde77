import { areLoading, type Copy, type Database, type Records } from "./database.js";
import type { CrdtError } from "./error.js";
import type { Content, Link } from "./wasm.js";

/** The pause after a failed save. */
const RETRY_MS = 1000;

/** Each save lists the document's chunks, so more than this many are compacted. */
const MAX_CHUNKS = 200;

interface Owner {
  readonly name: string;
  readonly content: Content;
  readonly link: Link;
  merge(chunks: Uint8Array, isAll: boolean, hasEdits: boolean): void;
  /** Publishes the state of the saver. */
  afterSave(): void;
}

/**
 * Saves an open document, and merges the chunks of other tabs.
 *
 * One transaction reads the unknown chunks and writes the next one, so compaction replaces only
 * chunks that were read. A mark is written with its chunk, passes to a chunk that replaces it, and
 * is removed only after the cluster has confirmed a state that includes the chunk.
 */
export class Saver {
  /** The version of the document that is durable. */
  version: number;
  /** The current run of saves. It never rejects. */
  running?: Promise<void>;
  /** The chunks that the document includes. Unknown after a failure. */
  #known?: Set<string>;
  /** For each marked chunk, the count of edits whose confirmation covers it. */
  #marks: Map<string, number>;
  #isLoaded = false;
  #isDue = true;
  #isClosing = false;
  #isStopped = false;
  #retry?: ReturnType<typeof setTimeout>;

  constructor(
    private readonly owner: Owner,
    private readonly database: Database,
    copy: Copy,
    public error: CrdtError | null,
  ) {
    this.version = owner.link.version();
    this.#known = new Set(copy.ids);
    this.#marks = new Map(copy.marked.map((id) => [id, owner.link.edit_count()]));
  }

  /** Saves if the document or its confirmation has changed. */
  check(isLoaded: boolean): void {
    this.#isDue ||= isLoaded !== this.#isLoaded;
    this.#isLoaded = isLoaded;
    if (!this.error && !this.running && this.#hasWork()) void this.save();
  }

  /** Compares the document with the store, in a transaction that starts after this call. */
  save(): Promise<void> {
    this.#isDue = true;
    return (this.running ??= this.#run());
  }

  /** Saves unconfirmed edits as one chunk, so that a later upload carries no deleted content. */
  saveForUpload(): Promise<void> {
    this.#isClosing = true;
    return this.save();
  }

  /** Starts no further save. Wait for `running` before freeing the document. */
  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#retry);
  }

  #hasWork(): boolean {
    if (this.#isStopped) return false;
    const { link } = this.owner;
    const hasConfirmed = () => [...this.#marks.values()].some((count) => link.stored(count));
    return this.#isDue || this.version !== link.version() || hasConfirmed();
  }

  async #run(): Promise<void> {
    clearTimeout(this.#retry);
    const { name } = this.owner;
    try {
      while (this.#hasWork()) {
        this.#isDue = false;
        const { version, hasAdded } = await this.database.update(name, (it) => this.#exchange(it));
        [this.version, this.error] = [version, null];
        if (hasAdded) this.database.announce(name);
        this.owner.afterSave();
      }
    } catch (error) {
      [this.error, this.#known] = [error as CrdtError, undefined];
      const canRetry = this.database.isEnabled && !this.#isStopped;
      if (canRetry) this.#retry = setTimeout(() => void this.save(), RETRY_MS);
    }
    this.running = undefined;
    this.owner.afterSave();
  }

  async #exchange(records: Records): Promise<{ version: number; hasAdded: boolean }> {
    const { link } = this.owner;
    const { ids, marked } = await records.list();
    const unknown = ids.filter((id) => !this.#known?.has(id));
    const needsAll = ids.length - unknown.length !== this.#known?.size;
    const bytes = await records.read(needsAll ? ids : unknown);
    if (this.#isStopped) return { version: this.version, hasAdded: false };
    // A new mark counts as an edit, because an earlier confirmation says nothing about its chunk.
    const hasEdits = marked.some((id) => !this.#marks.has(id));
    if (needsAll || unknown.length > 0) this.owner.merge(bytes, needsAll, hasEdits);
    this.#known = new Set(ids);
    this.#marks = new Map(marked.map((id) => [id, this.#marks.get(id) ?? link.edit_count()]));
    for (const [id, count] of this.#marks) {
      if (!link.stored(count)) continue;
      records.unmark(id);
      this.#marks.delete(id);
    }
    return { version: link.version(), hasAdded: this.#append(records, this.#known) };
  }

  #append(records: Records, known: Set<string>): boolean {
    const { content, link } = this.owner;
    let count = link.edit_count();
    const isForUpload = this.#isClosing && !link.is_finished();
    this.#isClosing = false;
    // A document that was only asked for needs no chunk.
    if (!this.#isLoaded && count === 0) return false;
    const total = known.size + Number(this.version !== link.version());
    const hasTooMany = total > (isForUpload ? 1 : MAX_CHUNKS);
    // A chunk records the end of loading, even if the cluster had nothing new.
    const wasLoading = areLoading(known);
    const flagged = content.next_chunk(hasTooMany || (wasLoading && this.#isLoaded));
    if (!flagged) return false;
    const [chunk, isWhole] = [flagged.slice(0, -1), flagged.at(-1) === 1];
    if (isWhole) {
      count = Math.max(count, ...this.#marks.values());
      for (const id of known) records.remove(id);
      known.clear();
      this.#marks.clear();
    }
    const isMarked = !link.stored(count);
    const id = records.add(chunk, isMarked, wasLoading && !this.#isLoaded);
    known.add(id);
    if (isMarked) this.#marks.set(id, count);
    return true;
  }
}
