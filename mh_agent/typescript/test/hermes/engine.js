// Run a module in Hermes, after React Native's Babel preset. The tools are large, so they go to build/ on first use.

import { execFileSync } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { buildSync } from "esbuild";

const tools = resolve("build/hermes");
// Hermes 0.12 is the last one with a command-line package. It has no classes, which the latest preset leaves in place.
const packages = ["hermes-engine-cli@0.12", "@babel/core@7", "@react-native/babel-preset@0.76"];

/** Return what the module prints. */
export function runInHermes(module) {
  if (!existsSync(`${tools}/node_modules`))
    execFileSync("npm", ["install", "--prefix", tools, ...packages], { stdio: "inherit" });

  const bundle = buildSync({
    entryPoints: [module],
    bundle: true,
    format: "iife",
    // Like Metro, leave out the variants of dependencies for browsers and for Node.
    platform: "neutral",
    mainFields: ["main"],
    ignoreAnnotations: true,
    write: false,
    target: "es2020",
  });
  const { code } = createRequire(`${tools}/`)("@babel/core").transformSync(bundle.outputFiles[0].text, {
    cwd: tools,
    filename: "main.js",
    presets: [
      ["module:@react-native/babel-preset", { enableBabelRuntime: false, unstable_transformProfile: "hermes-stable" }],
    ],
    compact: true,
  });
  writeFileSync(`${tools}/main.js`, code);
  const folder = { linux: "linux64-bin", darwin: "osx-bin", win32: "win64-bin" }[process.platform];
  return execFileSync(`${tools}/node_modules/hermes-engine-cli/${folder}/hermes`, ["-w", "-O", `${tools}/main.js`])
    .toString()
    .trim();
}
