import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import globals from "globals";
import typescript from "typescript-eslint";

const markup = ["innerHTML", "outerHTML", "insertAdjacentHTML", "cssText"];
const testPage = {
  app: "readonly",
  client: "readonly",
  doc: "readonly",
  view: "readonly",
  quill: "readonly",
};

export default defineConfig(
  { ignores: ["dist"] },
  js.configs.recommended,
  {
    rules: {
      "max-lines": ["error", 500],
      "max-lines-per-function": ["error", 70],
      "no-restricted-properties": ["error", ...markup.map((property) => ({ property }))],
    },
  },
  {
    files: ["**/*.ts"],
    extends: [typescript.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { projectService: true } },
  },
  { files: ["**/*.js"], languageOptions: { globals: globals.node } },
  {
    files: ["tests/**/*.{js,jsx}"],
    languageOptions: { globals: { ...globals.browser, ...testPage } },
  },
  {
    files: ["**/*.jsx"],
    // Unlike the default parser, this one sees the variables that JSX uses.
    languageOptions: { parser: typescript.parser },
  },
);
