import { isInside, moved, overwritten } from "./pointer.js";
import type { Change, Patch } from "./types.js";

/** As many as a document's history keeps. */
const MAX_STEPS = 1000;

/** No pointer contains this. */
const HIDDEN = "~~";

/** A value for each of the latest undo steps, by the step's ID. */
export class Steps<Value> extends Map<number, Value> {
  override set(step: number, value: Value): this {
    if (this.size >= MAX_STEPS && !this.has(step)) this.delete(this.keys().next().value!);
    return super.set(step, value);
  }
}

/** Knows the undo steps that have changed only one value, so that its editor can revert them. */
export class FieldSteps {
  /** The direct pointer of each such step's value. */
  readonly #pointers = new Steps<string>();
  #latest = 0;
  #isSealed = false;

  of(pointer: string): number[] {
    return [...this.#pointers].flatMap(([step, written]) => (written === pointer ? step : []));
  }

  record(step: number, pointer: string): void {
    if (step !== this.#latest) {
      this.#latest = step;
      this.#isSealed = false;
      this.#pointers.set(step, pointer);
    } else if (!this.#isSealed && this.#pointers.get(step) !== pointer) {
      this.#pointers.delete(step);
    }
  }

  /** Ends a group of edits. What the application then adds with "amend" belongs to their value. */
  seal(): void {
    this.#isSealed = true;
  }

  clear(): void {
    this.#pointers.clear();
  }

  /** `redone` is the step whose redo the change is. */
  follow({ origin, patches }: Change, redone?: number): void {
    for (const patch of patches) {
      if (patch.action === "splice" || patch.action === "format") continue;
      const next = mapping(patch, origin, redone);
      for (const [step, pointer] of this.#pointers) {
        const mapped = next(pointer, step);
        if (mapped !== pointer) this.#pointers.set(step, mapped);
      }
    }
  }
}

/**
 * Returns what a patch makes of a step's pointer. While its item is removed, the pointer starts
 * with the item's ID. While a later step has replaced its parent, it ends with `HIDDEN`.
 */
function mapping(
  patch: Patch,
  origin: Change["origin"],
  redone?: number,
): (pointer: string, step: number) => string {
  const written = overwritten(patch);
  if (written !== undefined) {
    return (pointer, step) => {
      if (origin === "remote" || !isInside(pointer, written)) return pointer;
      // A redo hides the steps that its edit had hidden.
      if (redone) return step < redone ? pointer + HIDDEN : pointer;
      return origin === "local" ? pointer + HIDDEN : pointer.replace(HIDDEN, "");
    };
  }

  if (!("index" in patch)) return (pointer) => moved(pointer, patch)!;
  const item = `${patch.pointer}/${patch.index}`;
  return (pointer) => {
    if (isInside(`${pointer.replace(HIDDEN, "/")}/`, patch.id))
      return item + pointer.slice(patch.id.length);
    return moved(pointer, patch) ?? patch.id + pointer.slice(item.length);
  };
}
