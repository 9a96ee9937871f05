import sodium from "libsodium-wrappers";
import { measure } from "./cases.js";

await sodium.ready;
console.log(JSON.stringify(await measure(process.argv[2] === "sodium" ? sodium : undefined)));
