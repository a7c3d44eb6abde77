import { type Database, marksOf } from "./database.js";
import type { Slot } from "./slot.js";
import { type Device, type Job, READ_ONLY, UNCONFIRMED, WITHHELD } from "./wasm.js";

/** Runs the device's jobs on the database. */
export class Jobs {
  /** For each saved copy that the device uploads, the chunks that were marked when it was read. */
  readonly #uploads = new Map<string, string[]>();

  constructor(
    private readonly device: Device,
    private readonly database: Database,
    private readonly slots: ReadonlyMap<string, Slot>,
  ) {}

  /** Runs a job, and gives its outcome to the device. */
  async run(job: Job): Promise<void> {
    const { device, database } = this;
    try {
      if (job.job === "list") return await this.#list();
      if (job.job === "read") return await this.#read(job.name);
      if (job.job === "save") await this.#save(job.name, job.isWhole);
      else await database.record(Uint8Array.from(job.replicas), job.isRestored);
      device.handle_done(true, performance.now());
    } catch {
      device.handle_done(false, performance.now());
    }
  }

  /** Notes that the device has dropped a document. */
  drop(name: string): void {
    this.#uploads.delete(name);
  }

  async #list(): Promise<void> {
    const { database } = this;
    const [names, replicas] = await Promise.all([
      database.names("unconfirmed"),
      database.replicas(),
    ]);
    this.device.handle_listed([...names], replicas, performance.now());
  }

  async #read(name: string): Promise<void> {
    const copy = await this.database.read(name, true);
    this.device.handle_read(name, copy.bytes, marksOf(copy), performance.now());
    if (this.device.marks(name) !== undefined) this.#uploads.set(name, copy.marked);
  }

  async #save(name: string, isWhole: boolean): Promise<void> {
    const slot = this.slots.get(name);
    if (slot) return slot.saver.save(isWhole);
    const marked = this.#uploads.get(name) ?? [];
    const marks = this.device.marks(name) ?? UNCONFIRMED;
    if (marks & UNCONFIRMED && !(marks & WITHHELD)) return;
    await this.database.update(name, async (records) => {
      const { ids, access } = await records.list();
      if (ids.length === 0) return;
      const edits = marks & WITHHELD ? "withheld" : access.edits;
      records.setAccess({ isReadOnly: Boolean(marks & READ_ONLY), edits });
      // Another tab may have added or compacted chunks during the upload. Their marks stay.
      if (!(marks & UNCONFIRMED)) marked.forEach((id) => records.unmark(id));
    });
    if (marks & WITHHELD) this.database.announce(name);
  }
}
