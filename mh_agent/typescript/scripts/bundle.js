// Add the builds that include their dependencies to what tsc has written to dist/.

import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { build, transform } from "esbuild";

const manifest = JSON.parse(readFileSync("package.json", "utf8"));
const common = { bundle: true, format: "esm", target: "es2022", logLevel: "warning" };

// Fields that are only assigned need no declarations, which would add 1 % to the bundle.
const tsconfigRaw = { compilerOptions: { useDefineForClassFields: false } };
await build({ ...common, entryPoints: ["src/browser.ts"], minify: true, tsconfigRaw, outfile: "dist/roamcast.min.js" });

// CommonJS, for Jest, which cannot load the dependencies either. The entry points must share their classes, and
// esbuild splits only ES modules, so the chunks are converted afterwards.
const external = ["ws", "react"];
const { outputFiles } = await build({
  ...common,
  entryPoints: ["src/*.ts"],
  platform: "node",
  external,
  // jsdom has no TextDecoder, which the library's variant for Node needs. A TextEncoder that is added there returns
  // arrays of another realm, which the library refuses.
  alias: { "@exodus/bytes/utf8.js": "./node_modules/@exodus/bytes/utf8.js" },
  define: { "globalThis.TextEncoder": "undefined" },
  splitting: true,
  outdir: "dist/cjs",
  write: false,
});
rmSync("dist/cjs", { recursive: true, force: true });
const declarations = readdirSync("dist", { recursive: true }).filter((name) => name.endsWith(".d.ts"));
for (const name of declarations) cpSync(`dist/${name}`, `dist/cjs/${name}`);
for (const { path, text } of outputFiles)
  writeFileSync(path, (await transform(text, { format: "cjs", banner: '"use strict";' })).code);
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs", "sideEffects": false }\n');

const included = Object.keys(manifest.dependencies).filter((name) => !external.includes(name));
const licences = included.map((name) => `${name}\n\n${readFileSync(`node_modules/${name}/LICENSE`, "utf8")}`);
writeFileSync("dist/THIRD-PARTY-LICENSES.txt", licences.join("\n\n"));
