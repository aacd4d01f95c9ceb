// Paths are relative to the repository's root, where `.ci/full lint` runs ESLint.

import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  {
    languageOptions: { globals: globals.browser },
    rules: { eqeqeq: "error", "no-eval": "error", "no-var": "error", "prefer-const": "error" },
  },
  { files: ["e2e/browser/**", "e2e/oidc/**", "e2e/ordering/**", "examples/clients/**"], languageOptions: { globals: globals.node } },
];
