// Routes a document's patches to the texts that editors are bound to.

import type { SharedDocument } from "./document.js";
import { unlessRefused } from "./error.js";
import { isRecord } from "./json.js";
import { isInside, locate, moved, overwritten, reselects, type Selector } from "./pointer.js";
import type { JsonEdits, Patch } from "./types.js";

export type Splice = Extract<Patch, { action: "splice" }>;

const routers = new WeakMap<SharedDocument, Router>();

/** The text at a pointer. It is looked up again only if a patch may have put another one there. */
export class Target {
  /** The characters. A missing text has none. */
  text = "";
  /** The direct pointer. Without one, each change that may add the text causes a lookup. */
  direct?: string;
  #selectors: Selector[] = [];
  readonly #router: Router;

  /** `onChange` gets the splices, if they are known. It must not edit or throw. */
  constructor(
    readonly document: SharedDocument,
    readonly given: string,
    private readonly onChange: (splices?: Splice[]) => void,
  ) {
    this.#look();
    this.#router = routers.get(document) ?? new Router(document);
    routers.set(document, this.#router);
    this.#router.add(this);
  }

  /** The pointer for calls of the document. */
  get pointer(): string {
    return this.direct ?? this.given;
  }

  release(): void {
    this.#router.delete(this, this.direct);
  }

  /** Edits the text. In JSON, a missing key, `null` or a plain string first becomes a text. */
  splice(from: number, to: number, text: string): void {
    const splice = () => this.document.splice(this.pointer, from, to, text);
    try {
      splice();
    } catch (error) {
      if (!this.document.change(() => this.#create(), "skip")) throw error;
      splice();
    }
  }

  /** Undoes or redoes a step of this text, unless the pointer names a value of another kind. */
  travel(direction: "undo" | "redo"): number | null {
    const { document, pointer } = this;
    const value = document.jsonKind && locate(document.value, pointer)?.value;
    return typeof (value ?? "") === "string" ? document.travel(direction, pointer) : null;
  }

  /** Follows a change. It has no patches if they could not be read. */
  apply(patches: readonly Patch[]): void {
    const splices: Splice[] = [];
    const isSame = patches.every((patch) => {
      if (patch.action !== "splice" || patch.pointer !== this.direct) return this.#follow(patch);
      return splices.push(patch);
    });

    if (!isSame || patches.length === 0) {
      const old = this.text;
      this.#look();
      if (this.text !== old) this.onChange();
    } else if (splices.length > 0) {
      for (const { from, to, text } of splices) {
        this.text = this.text.slice(0, from) + text + this.text.slice(to);
      }
      this.onChange(splices);
    }
  }

  /** Returns whether the pointer still names the same text after `patch`. */
  #follow(patch: Patch): boolean {
    const { direct } = this;
    if (direct === undefined) return false;
    if (this.#selectors.some((selector) => reselects(selector, direct, patch))) return false;
    const written = overwritten(patch);
    if (written !== undefined) return direct !== written && !isInside(direct, written);

    const next = moved(direct, patch);
    if (next === direct) return true;
    // An index names whichever item has that place.
    const isSelected = this.#selectors.some(({ array }) => array === patch.pointer);
    if (next === undefined || !isSelected) return false;
    this.direct = next;
    for (const selector of this.#selectors) selector.array = moved(selector.array, patch)!;
    return true;
  }

  #look(): void {
    const { document, given } = this;
    const location = unlessRefused(() => locate(document.value, given));
    // A hand-written view of a user's own type need not have the text at its pointer.
    const isKnown = location?.value !== undefined || document.jsonKind;
    this.direct = isKnown ? location?.pointer : undefined;
    this.#selectors = location?.selectors ?? [];
    // The document would search the whole array again.
    const isMissing = document.jsonKind && !location;
    this.text = isMissing ? "" : (unlessRefused(() => document.text(this.pointer)) ?? "");
  }

  /** Makes an editable text of the value, and returns whether that was necessary and possible. */
  #create(): boolean {
    const { document, pointer } = this;
    if (!document.jsonKind) return false;
    const { parent, value } = locate(document.value, pointer) ?? {};
    const text = value ?? "";
    const isText = unlessRefused(() => document.splice(pointer, 0, 0) ?? true);
    if (isText || typeof text !== "string") return false;

    const edit = document.edit as JsonEdits;
    // Of two concurrent replacements, one would be dropped with all that was typed into it.
    if (document.jsonKind === "records" && isRecord(parent) && value !== undefined) {
      edit.remove(pointer);
    }
    edit.setText(pointer, text);
    return true;
  }
}

class Router {
  readonly #targets = new Map<string | undefined, Set<Target>>();

  constructor(private readonly document: SharedDocument) {
    document.observe("change", ({ patches }) => this.#route(patches));
  }

  add(target: Target): void {
    const targets = this.#targets.get(target.direct) ?? new Set();
    this.#targets.set(target.direct, targets.add(target));
  }

  delete(target: Target, direct: string | undefined): void {
    const targets = this.#targets.get(direct);
    if (targets?.delete(target) && targets.size === 0) this.#targets.delete(direct);
  }

  /** Only the patches of a text cannot affect what another pointer names. */
  #route(patches: readonly Patch[]): void {
    const areOfTexts =
      patches.length > 0 &&
      patches.every(({ action }) => action === "splice" || action === "format");
    const pointers = new Set(
      areOfTexts ? patches.map(({ pointer }) => pointer) : this.#targets.keys(),
    );
    if (!this.document.jsonKind) pointers.add(undefined);

    const relocated = new Map<Target, string | undefined>();
    for (const pointer of pointers) {
      for (const target of this.#targets.get(pointer) ?? []) {
        target.apply(patches);
        if (target.direct !== pointer) relocated.set(target, pointer);
      }
    }
    for (const [target, old] of relocated) {
      this.delete(target, old);
      this.add(target);
    }
  }
}
