// A module for the option `wasm`. scripts/embed.js writes the modules, which all have this type.

export default function initialise(): Promise<unknown>;
export const CrdtDevice: unknown;
