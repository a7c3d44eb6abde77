// Derives a document's next value from the previous one, so that the two share what is unchanged.

import { isRecord } from "./json.js";
import { locate, unescape } from "./pointer.js";
import type { DeltaOp, Patch, Place } from "./types.js";

/** Stands for an embed in the characters of a rich text. */
export const EMBED = "\ufffc";

type Container = Record<string, unknown>;

/** Returns `value` after `patches`, or `undefined` if one of them edits a rich text. */
export function patched(value: unknown, patches: readonly Patch[]): unknown {
  const draft = new Draft(value);
  return patches.every((patch) => draft.apply(patch)) ? draft.finish() : undefined;
}

/** Returns a value that equals `next`, and has the parts of `old` that are equal too. */
export function shared(old: unknown, next: unknown): unknown {
  const isAlike = Array.isArray(old) ? Array.isArray(next) : isRecord(old) && isRecord(next);
  if (!isAlike) return next;
  const before = old as Container;
  const entries = Object.entries(next as Container).map(([key, value]) => {
    return [key, Object.hasOwn(before, key) ? shared(before[key], value) : value] as const;
  });
  const isKept = entries.every(([key, value]) => before[key] === value);
  if (isKept && entries.length === Object.keys(before).length) return old;
  return Object.freeze(
    Array.isArray(next) ? entries.map(([, value]) => value) : Object.fromEntries(entries),
  );
}

/** Returns the characters of the text or rich text at `pointer`, if any. */
export function textIn(root: unknown, pointer: string): string {
  const value = locate(root, pointer)?.value;
  if (typeof value === "string") return value;
  return isRecord(value) && Array.isArray(value.ops) ? plainText(value as { ops: DeltaOp[] }) : "";
}

export function plainText({ ops }: { ops: readonly DeltaOp[] }): string {
  return ops.map(({ insert }) => (typeof insert === "string" ? insert : EMBED)).join("");
}

/** A frozen value in which each container is copied before its first change. */
class Draft {
  readonly #root: Container;
  readonly #copies = new Set<unknown>();
  /** The objects with new keys. */
  readonly #grown = new Set<Container>();

  constructor(value: unknown) {
    this.#root = { "": value };
  }

  apply(patch: Patch): boolean {
    const keys = patch.pointer.split("/").map(unescape);
    const key = keys.pop()!;
    const parent = keys.reduce((it, key) => this.#open(it, key), this.#root);
    const old = parent[key];
    const items = () => this.#open<unknown[]>(parent, key);
    switch (patch.action) {
      case "set":
        if (Object.hasOwn(parent, key)) parent[key] = shared(old, patch.value);
        else this.#add(parent, key, patch.value);
        return true;
      case "remove":
        return delete parent[key];
      case "splice":
        if (typeof old !== "string") return false;
        parent[key] = old.slice(0, patch.from) + patch.text + old.slice(patch.to);
        return true;
      case "format":
        return false;
      case "insertItem":
        items().splice(patch.index, 0, patch.value);
        return true;
      case "removeItem":
        items().splice(patch.index, 1);
        return true;
      case "moveItem":
        items().splice(patch.to, 0, ...items().splice(patch.from, 1));
        return true;
      default:
        this.#rearrange(this.#open(parent, key), patch);
        return true;
    }
  }

  finish(): unknown {
    // Every device lists the keys in one order, whatever the order of their arrival.
    for (const object of this.#grown) {
      for (const key of Object.keys(object).sort()) {
        const value = object[key];
        delete object[key];
        define(object, key, value);
      }
    }
    this.#copies.forEach((copy) => Object.freeze(copy));
    return this.#root[""];
  }

  #rearrange(tree: Container, patch: Extract<Patch, { action: `${string}Node` }>): void {
    const nodes = this.#open(tree, "nodes");
    const siblings = ({ parent }: Place) => {
      if (parent === null) return this.#open<string[]>(tree, "roots");
      return this.#open<string[]>(this.#open(nodes, parent), "children");
    };
    if (patch.action === "insertNode") {
      const children = Object.freeze([]);
      this.#add(nodes, patch.id, { children, parent: null, value: patch.value });
    } else {
      siblings(patch.from).splice(patch.from.index, 1);
    }
    if (patch.action === "removeNode") {
      delete nodes[patch.id];
    } else {
      siblings(patch.to).splice(patch.to.index, 0, patch.id);
      this.#open(nodes, patch.id).parent = patch.to.parent;
    }
  }

  /** Returns the container under `key`, ready for changes. */
  #open<T = Container>(parent: Container, key: string): T {
    const child = parent[key];
    if (!this.#copies.has(child)) {
      parent[key] = Array.isArray(child) ? Array.from(child) : { ...(child as Container) };
      this.#copies.add(parent[key]);
    }
    return parent[key] as T;
  }

  #add(object: Container, key: string, value: unknown): void {
    define(object, key, value);
    this.#grown.add(object);
  }
}

/** Unlike an assignment, this works for the key `__proto__`. */
function define(object: Container, key: string, value: unknown): void {
  const access = { configurable: true, enumerable: true, writable: true };
  Object.defineProperty(object, key, { ...access, value });
}
