import { type Access, areLoading, type Copy, type Database, type Records } from "./database.js";
import type { CrdtError } from "./error.js";
import { type Content, type Link, LOADING, READ_ONLY, UNCONFIRMED, WITHHELD } from "./wasm.js";

/** Each save lists the document's chunks, so more than this many are compacted. */
const MAX_CHUNKS = 200;

/** The count for a mark whose chunk this tab does not upload. No confirmation reaches it. */
const FOREIGN = Infinity;

interface Owner {
  readonly name: string;
  readonly content: Content;
  readonly link: Link;
  readonly version: number;
  readonly editedVersion: number;
  readonly isFreed: boolean;
  /** Publishes the changes of the document, of its link and of the saver. */
  afterSave(): void;
  onForgotten(): void;
}

/** The result of a transaction, which counts only once that is durable. */
interface Saved {
  version: number;
  edits: Access["edits"];
  concernsOthers: boolean;
}

/**
 * Saves an open document, and merges the chunks of other tabs.
 *
 * One transaction reads the unknown chunks and writes the next one, so compaction replaces only
 * chunks that were read. A mark is written with its chunk, passes to a chunk that replaces it, and
 * is removed only after the cluster has confirmed a state that includes the chunk. In the same way,
 * a tab takes over the withheld edits of others before it can release them.
 */
export class Saver {
  /** The version of the document that is durable. */
  version: number;
  /** The chunks that the document includes. Unknown after a failure. */
  #known?: Set<string>;
  /** For each marked chunk, the count of edits whose confirmation covers it. */
  #marks: Map<string, number>;
  /** The stored state of withholding, as this tab last left it. */
  #edits: Access["edits"];
  /** The generation of the copy, once that has been read. */
  #generation?: number;
  /** The version of the last edit that `rescue` has written. */
  #rescuedVersion = 0;
  /** False while the stored chunks do not merge, for example because they have another type. */
  #isCompatible = true;

  constructor(
    private readonly owner: Owner,
    private readonly database: Database,
    copy: Copy,
    public error: CrdtError | null,
  ) {
    this.version = owner.version;
    this.#known = new Set(copy.ids);
    this.#marks = new Map(copy.marked.map((id) => [id, owner.link.edit_count()]));
    this.#edits = copy.access.edits;
    if (!error) this.#generation = copy.generation;
  }

  /**
   * Writes the unsaved edits of a page that is unloading, which gets no answer to a read. The chunk
   * has the whole document, so it needs no other. A later save treats it as another tab's.
   */
  rescue(): void {
    const { name, content, link, editedVersion, isFreed } = this.owner;
    if (isFreed || editedVersion <= Math.max(this.version, this.#rescuedVersion)) return;
    const generation = this.#generation;
    if (generation === undefined || !this.#isCompatible) return;
    this.#rescuedVersion = editedVersion;

    const marks = link.marks();
    this.database.commitNow(name, (records) => {
      records.requireCurrent(generation);
      if (marks & WITHHELD) {
        records.setAccess({ isReadOnly: Boolean(marks & READ_ONLY), edits: "withheld" });
      }
      // The document's next chunk must not build on this one, which may fail.
      this.#known = undefined;
      const chunk = content.next_chunk(true)!.slice(0, -1);
      records.add(chunk, Boolean(marks & UNCONFIRMED), Boolean(marks & LOADING));
    });
  }

  async save(isWhole: boolean): Promise<void> {
    const { name } = this.owner;
    try {
      const saved = await this.database.updateOrYield(name, (it) => this.#exchange(it, isWhole));
      if (!saved) return;
      this.version = saved.version;
      this.#edits = saved.edits;
      // The storage may have gone during the transaction.
      this.error = this.database.isEnabled ? null : this.database.failure();
      if (saved.concernsOthers) this.database.announce(name);
    } catch (error) {
      this.error = error as CrdtError;
      this.#known = undefined;
      throw error;
    } finally {
      this.owner.afterSave();
    }
  }

  async #exchange(records: Records, isWhole: boolean): Promise<Saved | undefined> {
    const { content, link } = this.owner;
    const { ids, marked, access, generation } = await records.list();
    const unknown = ids.filter((id) => !this.#known?.has(id));
    const needsAll = ids.length - unknown.length !== this.#known?.size;
    const bytes = await records.read(needsAll ? ids : unknown);
    if (this.owner.isFreed) return;
    if (generation > (this.#generation ?? generation)) return void this.owner.onForgotten();
    this.#generation = generation;

    const marks = this.#compareMarks(marked, access);
    this.#isCompatible = false;
    if (needsAll || unknown.length > 0 || marks !== 0) content.merge(bytes, needsAll, marks);
    this.#isCompatible = true;
    this.owner.afterSave();
    this.#known = new Set(ids);
    const adopted = marks & UNCONFIRMED ? link.edit_count() : FOREIGN;
    this.#marks = new Map(marked.map((id) => [id, Math.min(this.#countOf(id), adopted)]));
    for (const [id, count] of this.#marks) {
      if (!this.#isSettled(count)) continue;
      records.unmark(id);
      this.#marks.delete(id);
    }
    const hasAdded = this.#append(records, this.#known, isWhole);
    const isWithheld = Boolean(link.marks() & WITHHELD) && this.#marks.size > 0;
    const edits = isWithheld ? "withheld" : access.edits && "released";
    const isReadOnly = Boolean(link.marks() & READ_ONLY);
    const isChanged = edits !== access.edits || isReadOnly !== Boolean(access.isReadOnly);
    if (ids.length === 0 && !hasAdded) records.setAccess({});
    else if (isChanged || ids.length === 0) records.setAccess({ isReadOnly, edits });
    const concernsOthers = hasAdded || edits !== access.edits;
    return { version: this.owner.version, edits, concernsOthers };
  }

  /** Follows another tab's release of withheld edits. Returns the marks that are new to this tab. */
  #compareMarks(marked: string[], { edits }: Access): number {
    const wasWithheld = this.#edits === "withheld";
    // The other tab has not seen an unsaved edit.
    const isSaved = this.version >= this.owner.editedVersion;
    if (wasWithheld && edits === "released" && isSaved) this.owner.link.upload_withheld();
    // A new mark counts as an edit, because an earlier confirmation says nothing about its chunk.
    const hasEdits = marked.some((id) => this.#countOf(id) === FOREIGN);
    const isWithheld = edits === "withheld" && marked.length > 0;
    if (isWithheld && (hasEdits || !wasWithheld)) return UNCONFIRMED | WITHHELD;
    // A reader would be refused, and so withhold the edits of a tab that has write access.
    const isReadOnly = this.owner.link.marks() & READ_ONLY;
    return hasEdits && !isReadOnly ? UNCONFIRMED : 0;
  }

  /** The templates of a forbidden document are never confirmed, and need no mark. */
  #isSettled(count: number): boolean {
    const { link } = this.owner;
    return link.stored(count) || (count !== FOREIGN && !(link.marks() & UNCONFIRMED));
  }

  #countOf(id: string): number {
    return this.#marks.get(id) ?? FOREIGN;
  }

  #append(records: Records, known: Set<string>, needsWhole: boolean): boolean {
    const { content, link, version } = this.owner;
    let count = link.edit_count();
    const isLoaded = !(link.marks() & LOADING);
    // A document that was only asked for needs no chunk.
    if (!isLoaded && count === 0) return false;
    const hasTooMany = known.size + Number(this.version !== version) > MAX_CHUNKS;
    // A chunk records the end of loading, even if the cluster had nothing new.
    const wasLoading = areLoading(known);
    const flagged = content.next_chunk(needsWhole || hasTooMany || (wasLoading && isLoaded));
    if (!flagged) return false;
    const [chunk, isWhole] = [flagged.slice(0, -1), flagged.at(-1) === 1];
    if (isWhole) {
      count = Math.max(count, ...this.#marks.values());
      for (const id of known) records.remove(id);
      known.clear();
      this.#marks.clear();
    }
    const isMarked = !this.#isSettled(count);
    const id = records.add(chunk, isMarked, wasLoading && !isLoaded);
    known.add(id);
    if (isMarked) this.#marks.set(id, count);
    return true;
  }
}
