// scripts/embed.js writes this module.

import type { WasmModule } from "../types.js";

export const glue: WasmModule;
export const gzipped: string;
