/** One client for each user, which `createClient` returns until it is closed or signed out. */

import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex } from "@noble/hashes/utils.js";
import { servicesOf } from "../agent/platform.js";
import { encodeText } from "../wire/bytes.js";
import { Client } from "./client.js";
import type { Environment, Setup } from "./environment.js";
import { type ClientOptions, checkOptions } from "./options.js";
import { Tab } from "./tab.js";

const clients = new Map<string, { client: Client; setup: Setup }>();

/** Check the options, and return the name of the user's storage. Any id gives a name that is safe for a file. */
export function storageName(options: ClientOptions): string {
  checkOptions(options);
  return `roamcast-${bytesToHex(sha256(encodeText(JSON.stringify(options.user)))).slice(0, 32)}`;
}

export function setupOf(options: ClientOptions, environment: Environment): Setup {
  const { randomBytes, timers } = servicesOf(options);
  return { options, environment, timers, randomId: () => bytesToHex(Uint8Array.from(randomBytes(8))) };
}

export function newClient(options: ClientOptions, environment: Environment, retire = () => {}) {
  const setup = setupOf(options, environment);
  return { client: new Client(new Tab(setup, retire)), setup };
}

export function sharedClient(name: string, options: ClientOptions, environment: Environment): Client {
  const retire = () => void (clients.get(name) === entry && clients.delete(name));
  const entry: ReturnType<typeof newClient> = clients.get(name) ?? newClient(options, environment, retire);
  entry.setup.options = { ...entry.setup.options, enrol: options.enrol, checkLogin: options.checkLogin };
  clients.set(name, entry);
  return entry.client;
}
