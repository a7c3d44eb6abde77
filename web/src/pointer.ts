// JSON Pointers into a document's value. A pointer is *direct* if it is spelt as in patches: with
// an index for each item, and with every key escaped.

import { isRecord } from "./json.js";
import type { Patch } from "./types.js";

export interface Location {
  /** The direct pointer. */
  pointer: string;
  parent: unknown;
  /** Undefined if a key is missing. */
  value: unknown;
  selectors: Selector[];
}

/** A token such as `id=x`, which names the first matching item of an array. */
export interface Selector {
  /** The direct pointer of the array, and that of the field within an item. */
  array: string;
  field: string;
  key: string;
  matches: (item: unknown) => boolean;
  /** Whether several items match. */
  isShared: boolean;
}

const escape = (key: string) => key.replace(/~/g, "~0").replace(/\//g, "~1");
export const unescape = (token: string) => token.replace(/~1/g, "/").replace(/~0/g, "~");

/** Returns whether `inner` leads through `outer`, and further. */
export const isInside = (inner: string, outer: string) =>
  inner[outer.length] === "/" && inner.startsWith(outer);

/** Follows a pointer. Returns nothing if it is malformed, or names a missing item or node. */
export function locate(root: unknown, pointer: string): Location | undefined {
  const [start, ...tokens] = pointer.split("/");
  if (start) return;

  const selectors: Selector[] = [];
  let location: Location = { pointer: "", parent: undefined, value: root, selectors };
  for (const token of tokens) {
    const parent = location.value;
    const key = Array.isArray(parent) ? indexIn(location, token) : keyIn(parent, token);
    if (key === undefined) return;
    location = {
      pointer: `${location.pointer}/${escape(key)}`,
      parent,
      value: child(parent, key),
      selectors,
    };
  }
  return location;
}

/** Returns whether a patch may change the matches of a selector that has led to `direct`. */
export function reselects(selector: Selector, direct: string, patch: Patch): boolean {
  const { array, field, key, matches, isShared } = selector;
  if (patch.action === "moveItem") return isShared && patch.pointer === array;
  if (patch.pointer !== array && !isInside(patch.pointer, array)) return false;

  const value = "value" in patch ? patch.value : undefined;
  if (!patch.pointer.endsWith(field)) return matches(value);
  return matches({ [key]: value }) || isInside(direct, patch.pointer.slice(0, -field.length));
}

/** Returns a direct pointer after a patch of an array, or nothing if its item has been removed. */
export function moved(pointer: string, patch: Patch): string | undefined {
  if (!patch.action.endsWith("Item") || !isInside(pointer, patch.pointer)) return pointer;
  const rest = pointer.slice(patch.pointer.length + 1);
  const old = parseInt(rest);

  let index = old;
  if (patch.action === "insertItem") {
    if (index >= patch.index) index += 1;
  } else if (patch.action === "removeItem") {
    if (index === patch.index) return;
    if (index > patch.index) index -= 1;
  } else if (patch.action === "moveItem") {
    if (index > patch.from) index -= 1;
    if (index >= patch.to) index += 1;
    if (old === patch.from) index = patch.to;
  }
  return index === old ? pointer : `${patch.pointer}/${rest.replace(/^\d+/, String(index))}`;
}

/** Returns the pointer of the value that a patch replaces or removes, unless that is an item. */
export function overwritten(patch: Patch): string | undefined {
  if (patch.action === "set" || patch.action === "remove") return patch.pointer;
  if (patch.action === "insertNode" || patch.action === "removeNode") {
    return `${patch.pointer}/nodes/${escape(patch.id)}`;
  }
}

function child(parent: unknown, key: string): unknown {
  const isOwn = typeof parent === "object" && parent !== null && Object.hasOwn(parent, key);
  return isOwn ? (parent as Record<string, unknown>)[key] : undefined;
}

/** Finds an item of the array at `location`, and adds the token to its selectors if it is one. */
function indexIn({ pointer, value, selectors }: Location, token: string): string | undefined {
  const items = value as unknown[];
  const equals = token.indexOf("=");
  if (equals < 0) return /^\d+$/.test(token) && token in items ? token : undefined;

  const key = unescape(token.slice(0, equals));
  const wanted = unescape(token.slice(equals + 1));
  const matches = (item: unknown) => {
    const held = isRecord(item) && item[key];
    return (typeof held === "number" ? String(held) : held) === wanted;
  };
  const index = items.findIndex(matches);
  if (index < 0) return;
  const isShared = items.findLastIndex(matches) !== index;
  selectors.push({ array: pointer, field: `/${escape(key)}`, key, matches, isShared });
  return String(index);
}

/** The ID of a node has a `~`, which need not be escaped. */
function keyIn(parent: unknown, token: string): string | undefined {
  if (!token.includes("~")) return token;
  return [unescape(token), token].find((key) => child(parent, key) !== undefined);
}
