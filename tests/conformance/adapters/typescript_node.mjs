// The TypeScript agent in Node. Usage: node typescript_node.mjs PACKAGE/dist/node.js STATE_DIRECTORY
import { createInterface } from "node:readline";
import { adapt } from "./typescript_agent.mjs";

const [module, directory] = process.argv.slice(2);
const perform = adapt(await import(module), `${directory}/state`, console.log);
createInterface({ input: process.stdin }).on("line", perform).on("close", process.exit);
