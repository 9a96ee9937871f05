import { runInHermes } from "./engine.js";

const output = runInHermes("test/hermes/main.ts");
console.log(output);
process.exitCode = output === "passed" ? 0 : 1;
