// The editors' selections in the presence. All values from other clients are untrusted.

import type { SharedDocument } from "./document.js";
import { unlessRefused } from "./error.js";
import { isRecord } from "./json.js";

const DEFAULT_COLOR = "#64748b";
const MAX_NAME_LENGTH = 40;

export interface Ends<Position = number> {
  anchor: Position;
  head: Position;
}

/** Returns the selections of the others, with positions in the document's current text. */
export function* otherSelections(
  document: SharedDocument,
  pointer: string,
): Iterable<Ends & { name: string; color: string }> {
  for (const other of document.presence.values()) {
    if (!isRecord(other) || !isRecord(other.selection)) continue;
    if (other.selection.pointer !== pointer) continue;
    const ends = toPositions(document, pointer, other.selection);
    const name = typeof other.name === "string" ? other.name.slice(0, MAX_NAME_LENGTH) : "";
    if (ends) yield { ...ends, name, color: isColor(other.color) ? other.color : DEFAULT_COLOR };
  }
}

/** Returns whether another client has a selection in the text. */
export function isSelected(document: SharedDocument, pointer: string): boolean {
  return [...document.presence.values()].some((other) => {
    return isRecord(other) && isRecord(other.selection) && other.selection.pointer === pointer;
  });
}

export function shareSelection(document: SharedDocument, pointer: string, ends: Ends): void {
  const cursors = toCursors(document, pointer, ends);
  // The presence may be full.
  if (cursors) unlessRefused(() => document.updatePresence({ selection: { pointer, ...cursors } }));
}

/** Returns nothing if the text is gone, or if an end splits a character. */
export function toCursors(
  document: SharedDocument,
  pointer: string,
  { anchor, head }: Ends,
): Ends<string> | undefined {
  const cursor = (position: number) => document.cursor(pointer, position);
  return unlessRefused(() => {
    const start = cursor(anchor);
    return { anchor: start, head: head === anchor ? start : cursor(head) };
  });
}

export function toPositions(
  document: SharedDocument,
  pointer: string,
  cursors: Partial<Ends<unknown>>,
): Ends | undefined {
  const anchor = document.resolve(pointer, cursors.anchor);
  const head = document.resolve(pointer, cursors.head);
  return anchor === null || head === null ? undefined : { anchor, head };
}

function isColor(value: unknown): value is string {
  return typeof value === "string" && /^#[0-9a-f]{6}$/i.test(value);
}
