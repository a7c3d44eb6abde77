// Prints the licence notices of the Rust crates that are compiled into the package's module.

import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";

const TARGET = "wasm32-unknown-unknown";
const cargo = (...args) => execFileSync("cargo", args, { encoding: "utf8", maxBuffer: Infinity });

// The metadata covers the whole workspace, with the features of all its members.
const only = ["--package=crdt-wasm", `--target=${TARGET}`, "--edges=normal,no-proc-macro"];
const compiled = cargo("tree", ...only, "--prefix=none").split("\n");
const { packages } = JSON.parse(
  cargo("metadata", "--format-version=1", "--filter-platform", TARGET),
);

/** For each text, the crates that have it. */
const notices = new Map();
for (const { name, version, license, source, manifest_path: manifest } of packages) {
  if (!source || !compiled.includes(`${name} v${version}`)) continue;
  const directory = dirname(manifest);
  const isNotice = (file) => /^(licen[cs]e|copying|copyright|notice)/i.test(file);
  // A crate can have its licences in a folder.
  const isFile = (file) => statSync(join(directory, file)).isFile();
  const files = readdirSync(directory, { recursive: true }).filter(isNotice).filter(isFile);
  if (files.length === 0) throw new Error(`the crate ${name} has no licence file`);
  // Where a crate offers a choice, the package uses the MIT licence, whose text is short.
  const offersMit = license.includes(" OR ") && files.includes("LICENSE-MIT");
  for (const file of files.filter((it) => !offersMit || it !== "LICENSE-APACHE")) {
    const text = readFileSync(join(directory, file), "utf8").trim();
    notices.set(text, [...(notices.get(text) ?? []), `${name} ${version} (${license})`]);
  }
}

console.log(`The WebAssembly modules in generated/ contain the following Rust crates. They also
contain parts of the Rust standard library, Copyright The Rust Project Contributors, under the
terms in LICENSE-APACHE.`);
for (const [text, crates] of notices) {
  console.log(`\n${"=".repeat(80)}\n${crates.join("\n")}\n\n${text}`);
}
