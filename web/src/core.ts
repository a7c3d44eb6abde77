// The package without a WebAssembly module.

export { Client, type ClientOptions } from "./client.js";
export type { SharedDocument } from "./document.js";
export { CrdtError, type ErrorCode } from "./error.js";
export { bindInput } from "./input.js";
export * from "./types.js";
