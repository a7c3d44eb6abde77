// The classes of crates/crdt-client/src/web, which documents them. They throw strings.

import { checkArgument } from "./error.js";
import type { WasmModule } from "./types.js";

export const INTERFACE = 1;

export interface Device {
  protocol(): string;
  check_name(name: string): void;
  insert(name: string, link: Link): void;
  upload(name: string, chunks: Uint8Array): Link;
  remove(name: string): void;
  reconnect(): void;
  handle_frame(frame: Uint8Array, nowMs: number): void;
  handle_token(token: string): void;
  handle_failure(reason: string, nowMs: number): void;
  /** Returns the index of a node to connect to, a frame to send, or another action. */
  poll(nowMs: number): number | Uint8Array | "disconnect" | "fetchToken" | undefined;
  deadline(): number | undefined;
}

export interface Link {
  revision(): number;
  version(): number;
  edit_count(): number;
  has_failed(): boolean;
  is_finished(): boolean;
  stored(count: number): boolean | undefined;
  synced(): boolean | undefined;
  status(): string;
  others(): string;
  set_presence(json?: string): void;
  set_loading(): void;
  retry(): void;
  free(): void;
}

export interface Content {
  link(): Link;
  call(method: string, json: string): string;
  merge(chunks: Uint8Array, isAll: boolean, hasEdits: boolean): void;
  next_chunk(compact: boolean): Uint8Array | undefined;
  free(): void;
}

type Open = (name: string, random: bigint, chunks: Uint8Array, stored: boolean) => Content;

export interface Exports {
  CrdtDevice: new (version: number, random: bigint) => Device;
  [type: string]: unknown;
}

/** Two concurrent calls of a module's initialiser would create two instances. */
const loading = new Map<unknown, Promise<Exports>>();

/** Initialises a module once. The default is the module of this package. */
export function load(module?: WasmModule): Promise<Exports> {
  const key = module && (module.CrdtDevice ?? module);
  const loaded = loading.get(key) ?? (module ? initialise(module) : initialiseOwn());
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

async function initialise(module: WasmModule, bytes?: ArrayBuffer): Promise<Exports> {
  const isModule = typeof module.default === "function" && "CrdtDevice" in module;
  checkArgument(isModule, "`wasm` must be `import * as wasm` of `wasm-bindgen --target web`");
  await module.default(bytes && { module_or_path: bytes });
  return module as unknown as Exports;
}

async function initialiseOwn(): Promise<Exports> {
  const { glue, gzipped } = await import("./generated/module.js");
  const bytes = Uint8Array.from(atob(gzipped), (byte) => byte.charCodeAt(0));
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"));
  return initialise(glue, await new Response(stream).arrayBuffer());
}
