// Paths are relative to the repository's root, where `.ci/full lint` runs ESLint.

import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  {
    languageOptions: { globals: globals.browser },
    rules: { eqeqeq: "error", "no-eval": "error", "no-var": "error", "prefer-const": "error" },
  },
  { files: ["e2e/applications/browser/**", "e2e/applications/clients/**", "e2e/applications/oidc/**", "e2e/applications/ordering/**", "examples/clients/**"], languageOptions: { globals: globals.node } },
];
