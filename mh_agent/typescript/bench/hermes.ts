import "../test/hermes/globals.js";
import { measure } from "./cases.js";

declare function print(text: string): void;

measure().then(
  (results) => print(JSON.stringify(results)),
  (error) => print(error.stack),
);
