/** Comparing strings of this length is much faster than comparing their characters in turn. */
const BLOCK = 512;

/**
 * Returns one replacement that turns `old` into `text`, and splits no surrogate pair. Where letters
 * repeat, it prefers to end at the position `caret` of `text`.
 */
export function difference(
  old: string,
  text: string,
  caret = text.length,
): { from: number; to: number; insert: string } {
  const isInsidePair = (position: number) => (text.codePointAt(position - 1) ?? 0) > 0xffff;
  const shorter = Math.min(old.length, text.length);
  let from = 0;
  let kept = 0;
  const keepEnd = (most: number) => {
    const block = (whole: string) => whole.slice(-kept - BLOCK, whole.length - kept);
    while (kept + BLOCK <= most && block(old) === block(text)) kept += BLOCK;
    while (kept < most && old.at(-1 - kept) === text.at(-1 - kept)) kept += 1;
  };
  keepEnd(Math.min(shorter, text.length - caret));
  const block = (whole: string) => whole.slice(from, from + BLOCK);
  while (from + kept + BLOCK <= shorter && block(old) === block(text)) from += BLOCK;
  while (from + kept < shorter && old[from] === text[from]) from += 1;
  if (isInsidePair(from)) from -= 1;
  keepEnd(shorter - from);
  if (isInsidePair(text.length - kept)) kept -= 1;
  return { from, to: old.length - kept, insert: text.slice(from, text.length - kept) };
}
