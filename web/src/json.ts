// JSON on its way to and from WebAssembly.

import { checkArgument, CrdtError } from "./error.js";

/** Replaces each lone surrogate, which Rust cannot hold, with U+FFFD. Positions stay the same. */
export const wellFormed = (text: string) => text.replace(/\p{Surrogate}/gu, "\ufffd");

/** Returns JSON text. Calls `toJSON`, but refuses the other changes of `JSON.stringify`. */
export function encode(value: unknown): string {
  try {
    return JSON.stringify(value, checked);
  } catch (cause) {
    if (cause instanceof CrdtError) throw cause;
    throw new CrdtError("invalidArgument", `a value is not JSON: ${String(cause)}`, { cause });
  }
}

/** Returns a JSON array. An argument that is `undefined` is an absent one, which Rust reads as null. */
export function encodeArguments(values: unknown[]): string {
  return encode(values.map((it) => it ?? null));
}

/** Parses JSON into frozen values, which several readers can share. */
export function decode<T>(json: string): T {
  return JSON.parse(json, (_, value: unknown) => Object.freeze(value)) as T;
}

export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function checked(this: unknown, key: string, value: unknown): unknown {
  if (typeof value === "string") {
    checkArgument(wellFormed(value) === value, "a string contains half of a surrogate pair");
  } else if (typeof value === "number") {
    checkArgument(Number.isFinite(value), `the number ${value} is not finite`);
  } else if (value === undefined) {
    checkArgument(!Array.isArray(this), `the item ${key} of an array is undefined`);
  } else if (value !== null && typeof value !== "boolean") {
    const kind = Object.prototype.toString.call(value).slice("[object ".length, -1);
    checkArgument(kind === "Object" || kind === "Array", `a value of type ${kind} is not JSON`);
  }
  return value;
}
