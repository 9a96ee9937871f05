// A device in Node. Usage: node node_device.mjs PACKAGE_FOLDER file|sqlite STATE_DIRECTORY
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { device } from "./device.mjs";

const [folder, store, directory] = process.argv.slice(2);
let perform;
if (store === "file") {
  perform = device(await import(`${folder}/dist/node.js`), { state: `${directory}/state` }, { directory }, console.log);
} else {
  // React Native's entry point, with modules in the shape of expo-sqlite and expo-secure-store.
  const require = createRequire(`${folder}/package.json`);
  const openDatabase = (name) => {
    const file = new (require("node-sqlite3-wasm").Database)(`${directory}/${name}`);
    return { getAllAsync: async (sql, values) => file.all(sql, values), close: () => file.close() };
  };
  const keyFile = (name) => `${directory}/${name}.key`;
  const keystore = {
    getItemAsync: async (name) => (existsSync(keyFile(name)) ? readFileSync(keyFile(name), "utf8") : null),
    setItemAsync: async (name, value) => writeFileSync(keyFile(name), value),
    deleteItemAsync: async (name) => rmSync(keyFile(name), { force: true }),
  };
  const storage = { openDatabase, keystore, appState: { currentState: "active", addEventListener() {} } };
  const database = openDatabase("state.db");
  perform = device(await import(`${folder}/dist/react-native.js`), { database }, storage, console.log);
}
createInterface({ input: process.stdin }).on("line", perform).on("close", process.exit);
