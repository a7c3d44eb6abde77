import js from "@eslint/js";

const names = ["AbortSignal", "document", "fetch", "getSelection", "setTimeout"];

export default [
  js.configs.recommended,
  { languageOptions: { globals: Object.fromEntries(names.map((name) => [name, "readonly"])) } },
];
