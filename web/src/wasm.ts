// The classes of crates/crdt-client/src/web, which documents them. They throw strings.

import { checkArgument, CrdtError } from "./error.js";
import type { WasmModule } from "./types.js";

export const INTERFACE = 2;

/** The bits of the marks of a local copy. */
export const UNCONFIRMED = 1;
export const LOADING = 2;
export const READ_ONLY = 4;
export const WITHHELD = 8;

export type Job =
  | { job: "save"; name: string; isWhole: boolean }
  | { job: "list" }
  | { job: "read"; name: string }
  | { job: "record"; replicas: number[]; isRestored: boolean };

export interface Device {
  protocols(): string;
  check_name(name: string): void;
  insert(name: string, link: Link): void;
  marks(name: string): number | undefined;
  acquire(name: string): boolean;
  release(name: string): void;
  remove(name: string): void;
  touch(name: string): void;
  take_changed(): string;
  reconnect(): void;
  close(nowMs: number): void;
  is_closed(): boolean;
  lose_storage(): void;
  handle_storage_change(name: string, nowMs: number): void;
  handle_done(isOk: boolean, nowMs: number): void;
  handle_listed(unconfirmed: string[], replicas: Uint8Array, nowMs: number): void;
  handle_read(name: string, chunks: Uint8Array, marks: number, nowMs: number): void;
  handle_frame(frame: Uint8Array, nowMs: number): void;
  handle_token(token: string): void;
  handle_failure(reason: string, nowMs: number): void;
  /** Returns the index of a node, a frame, "disconnect", "fetchToken", or a `Job` as JSON. */
  poll(nowMs: number): number | Uint8Array | string | undefined;
  deadline(): number | undefined;
}

export interface Link {
  revision(): number;
  version(): string;
  edit_count(): number;
  marks(): number;
  stored(count: number): boolean | undefined;
  synced(): boolean | undefined;
  refresh(): number;
  refreshed(ticket: number): boolean | undefined;
  status(): string;
  others(): string;
  set_presence(json?: string): void;
  upload_withheld(): void;
  free(): void;
}

export interface Content {
  link(): Link;
  call(method: string, json: string): string;
  save(): Uint8Array;
  restore(version: Uint8Array): void;
  view(version: Uint8Array, to: Uint8Array | undefined, random: bigint): string;
  merge(chunks: Uint8Array, isAll: boolean, marks: number): void;
  next_chunk(compact: boolean): Uint8Array | undefined;
  free(): void;
}

type Open = (name: string, random: bigint, chunks: Uint8Array, marks: number) => Content;

export interface Exports extends WasmModule {
  CrdtDevice: new (version: number, random: bigint, hasStorage: boolean) => Device;
  [type: string]: unknown;
}

/** Two concurrent calls of a module's initialiser would create two instances. */
const loading = new Map<unknown, Promise<Exports>>();

/** Initialises a module once. */
export function load(module: WasmModule): Promise<Exports> {
  const key = module.CrdtDevice ?? module;
  const loaded = loading.get(key) ?? initialise(module);
  loading.set(key, loaded);
  loaded.catch(() => loading.delete(key));
  return loaded;
}

/** Returns the function that `export_document!` has written for a type. */
export function opener(exports: Exports, type: string): Open {
  const open = exports[type];
  // The module's initialisers and classes have fewer parameters.
  const isOpener = typeof open === "function" && open.length === 4;
  checkArgument(isOpener, `the client's module has no type ${type}; check the option \`wasm\``);
  return open as Open;
}

export const random = () => crypto.getRandomValues(new BigUint64Array(1))[0]!;

async function initialise(module: WasmModule): Promise<Exports> {
  const isModule = typeof module.default === "function" && "CrdtDevice" in module;
  checkArgument(isModule, "`wasm` must be `import * as wasm` of `wasm-bindgen --target web`");
  try {
    await module.default();
  } catch (cause) {
    if (!(cause instanceof WebAssembly.CompileError || cause instanceof EvalError)) throw cause;
    const advice = "a Content-Security-Policy needs 'wasm-unsafe-eval' in script-src";
    const message = `the WebAssembly module does not compile; ${advice}: ${cause.message}`;
    throw new CrdtError("incompatible", message, { cause });
  }
  return module as Exports;
}
