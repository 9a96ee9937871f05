/** The golden vectors of tests/vectors, with the values that their .txt files give in Python's notation. */

import { readdirSync, readFileSync } from "node:fs";
import { latin1 } from "../src/wire/bytes.js";
import { Uint64 } from "../src/wire/cbor.js";
import { fromHex } from "./recording.js";

const FOLDER = "../../tests/vectors";
const TOKEN = /b?'(?:\\.|[^'\\])*'|b?"(?:\\.|[^"\\])*"|<Kind[^>]*>|\w+ ?[=(]|-?\w+|[(){}]/g;
const CONSTANTS: Record<string, unknown> = { None: null, True: true, False: false };
const ESCAPES: Record<string, string> = { n: "\n", r: "\r", t: "\t" };

const camel = (name: string) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());

const VECTORS = readdirSync(FOLDER)
  .filter((file) => file.endsWith(".hex"))
  .map((file) => {
    const name = file.slice(0, -4);
    const lines = readFileSync(`${FOLDER}/${name}.txt`, "utf8").split("\n");
    const type = lines[0]?.replace(/^(.)(\w*).*/, (_, first, rest) => first.toLowerCase() + rest) ?? "";
    const fields = `Frame(${lines.filter((line) => line.startsWith("  ")).join()})`;
    const bytes = fromHex(readFileSync(`${FOLDER}/${file}`, "utf8"));
    return { name, bytes, frame: () => ({ type, ...(parse(fields.match(TOKEN) ?? []) as object) }) };
  });

function parse(tokens: string[]): unknown {
  const token = tokens.shift() ?? "";
  if (token.endsWith("(") || token === "{") {
    const values: unknown[] = [];
    while (tokens[0] !== ")" && tokens[0] !== "}") values.push(parse(tokens));
    tokens.shift();
    if (token === "(") return values;
    const object = Object.fromEntries(values.flatMap((key, at) => (at % 2 ? [] : [[key, values[at + 1]]])));
    return token === "{" ? object : adapted(object);
  }
  if (/['"]$/.test(token)) {
    const text = token
      .replace(/^b?.|.$/g, "")
      .replace(/\\(x..|.)/g, (_, code) =>
        code.length > 1 ? String.fromCharCode(Number(`0${code}`)) : (ESCAPES[code] ?? code),
      );
    return token.startsWith("b") ? latin1(text) : text;
  }
  if (token.endsWith("=")) return camel(token.replace(/ ?=/, ""));
  if (token.startsWith("<")) return Number(token.replace(/\D/g, ""));
  if (token in CONSTANTS) return CONSTANTS[token];
  return Number.isSafeInteger(Number(token)) ? Number(token) : BigInt(token);
}

/** Give a record the form of frames.ts. */
function adapted(record: Record<string, unknown>): object {
  for (const [name, value] of Object.entries(record)) {
    if (name === "incarnation")
      record[name] = new Uint64(Number(BigInt(value as bigint) >> 32n), Number(BigInt(value as bigint) % 2n ** 32n));
    else if (name === "packLimits") delete record[name];
    else if (typeof value === "bigint") record[name] = Number(value);
    else if (name === "stations" && Array.isArray(value))
      record[name] = value.map((one) => [...one.slice(0, 3), String.fromCharCode(...one[3])]);
    else if (name === "body" && value instanceof Uint8Array) record.properties = null;
    else if (name === "body") {
      const { body, headers, in_reply_to: inReplyTo } = value as Record<string, unknown>;
      Object.assign(record, { body, properties: { headers, inReplyTo } });
    }
  }
  return record;
}

const kindOf = (bytes: Uint8Array) => (bytes[1] === 24 ? bytes[2] : bytes[1]) ?? 0;
/** Runs, the kinds 96 and 97, are optional, and this agent sends none. */
const UP_KINDS = [1, 2, 3, 4, 5, 6, 21, 24, 26, 27, 90, 91, 98];
const DOWN_KINDS = [8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 20, 22, 25, 28, 29, 92, 93, 94, 95, 99];
/** It sends no packs either, and therefore ignores their limits in WELCOME. */
export const UP = VECTORS.filter(({ name, bytes }) => UP_KINDS.includes(kindOf(bytes)) && !name.endsWith("-pack"));
export const DOWN = VECTORS.filter(({ bytes }) => DOWN_KINDS.includes(kindOf(bytes)));
export const MISSING_KINDS = [...UP_KINDS, ...DOWN_KINDS].filter(
  (kind) => !VECTORS.some(({ bytes }) => kindOf(bytes) === kind),
);
