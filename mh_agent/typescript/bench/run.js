// Print the table of docs/performance.md. Each column is measured in a process of its own.

import { execFileSync } from "node:child_process";
import { cpus } from "node:os";
import { buildSync } from "esbuild";
import { runInHermes } from "../test/hermes/engine.js";

const outfile = "build/bench.js";
buildSync({ entryPoints: ["bench/node.ts"], bundle: true, format: "esm", packages: "external", outfile });
const inNode = (...words) => execFileSync(process.execPath, [outfile, ...words], { encoding: "utf8" });
const columns = [inNode(), inNode("sodium"), runInHermes("bench/hermes.ts")].map((text) => JSON.parse(text));

console.log(`${cpus()[0]?.model}, Node ${process.version}\n`);
console.log("| Milliseconds | Node | Node with libsodium.js | Hermes 0.12 |\n|--|--:|--:|--:|");
for (const name of Object.keys(columns[0]))
  console.log(`| ${name} | ${columns.map((column) => Number(column[name].toPrecision(2))).join(" | ")} |`);
