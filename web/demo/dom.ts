export const element = <T = HTMLElement>(id: string) => document.getElementById(id) as T;

/** Reads a string from another client's data, which can have any shape. */
export function stringAt(value: unknown, key: string): string {
  const field = (value as Record<string, unknown> | null)?.[key];
  return typeof field === "string" ? field : "";
}

/** Makes `children` the children of `parent`. An element that is in place keeps the focus. */
export function arrange(parent: Element, children: Element[]): void {
  for (const old of [...parent.children]) if (!children.includes(old)) old.remove();
  for (const [index, child] of children.entries()) {
    const current = parent.children[index] ?? null;
    if (current !== child) parent.insertBefore(child, current);
  }
}
