// Turns any rich text into one that Quill can hold, with the same positions.

import type { Delta, Parchment, default as Quill } from "quill";
import type { DeltaOp } from "../types.js";
import { EMBED } from "../value.js";

type Attributes = Record<string, unknown>;

/** Stands for a carriage return, which Quill would drop or turn into a line feed. */
const ZERO_WIDTH_SPACE = "\u200b";

/** A line has at most one of these. Version 0.1.2 can write several. */
const KINDS = ["code-block", "header", "list", "blockquote", "table"];

const INTERNAL_LEAVES = ["break", "cursor", "text"];

/** The editor's own classes, so that this package needs no copy of Quill. */
const classesOf = (quill: Quill) => quill.constructor as typeof Quill;

export const newDelta = (quill: Quill, ops: DeltaOp[] = []): Delta =>
  new (classesOf(quill).import("delta"))(ops);

/**
 * Returns the contents that the editor shows for `ops`.
 *
 * - A missing last line feed is added.
 * - A line feed has only the formats of lines, and other characters have only inline formats.
 * - A line of code has no inline formats.
 * - An embed that the editor does not know, or cannot put there, appears as U+FFFC.
 */
export function displayed(quill: Quill, ops: readonly DeltaOp[]): Delta {
  const { LeafBlot, Scope } = classesOf(quill).import("parchment");
  const isLeaf = (key: string, scope = Scope.BLOT) => {
    const blot = quill.scroll.query(key, scope);
    return typeof blot === "function" && blot.prototype instanceof LeafBlot;
  };
  const canShow = (embed: Attributes, scope: Parchment.Scope) => {
    const [kind = "", ...others] = Object.keys(embed);
    if (others.length > 0 || INTERNAL_LEAVES.includes(kind) || !isLeaf(kind, scope)) return false;
    return canCreate(quill, kind, embed[kind]);
  };
  const only = (scope: "line" | "inline", attributes: Attributes = {}) => {
    const kind = KINDS.find((key) => attributes[key]);
    const fits = ([key]: [string, unknown]) => {
      if (isLeaf(key) || (KINDS.includes(key) && key !== kind)) return false;
      return scope === (quill.scroll.query(key, Scope.BLOCK) ? "line" : "inline");
    };
    return Object.fromEntries(Object.entries(attributes).filter(fits));
  };
  const result = newDelta(quill);
  const line: DeltaOp[] = [];
  const endLine = (formats: Attributes) => {
    for (const { insert = "", attributes } of line.splice(0)) {
      if (formats["code-block"]) result.insert(typeof insert === "string" ? insert : EMBED);
      else result.insert(insert, only("inline", attributes));
    }
    result.insert("\n", formats);
  };
  for (const { insert = "", attributes } of ops) {
    if (typeof insert === "string") {
      for (const part of insert.replaceAll("\r", ZERO_WIDTH_SPACE).split(/(\n)/)) {
        if (part === "\n") endLine(only("line", attributes));
        else if (part) line.push({ insert: part, attributes });
      }
      continue;
    }
    if (line.length === 0 && canShow(insert, Scope.BLOCK_BLOT)) result.insert(insert, attributes);
    else line.push({ insert: canShow(insert, Scope.INLINE_BLOT) ? insert : EMBED, attributes });
  }
  const last = ops.at(-1)?.insert;
  if (typeof last !== "string" || !last.endsWith("\n")) endLine({});
  return result;
}

/** A formula needs KaTeX, for example. Images are not tried, because that would load them. */
function canCreate(quill: Quill, kind: string, value: unknown): boolean {
  // A video is an iframe, which any writer could then load in every reader's page.
  const hasOwnFormats = quill.options.registry !== classesOf(quill).DEFAULTS.registry;
  if (kind === "video" && !hasOwnFormats) return false;
  if (kind === "image" || kind === "video") return typeof value === "string";
  try {
    quill.scroll.create(kind, value).detach();
    return true;
  } catch {
    return false;
  }
}
