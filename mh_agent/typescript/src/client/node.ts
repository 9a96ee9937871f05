/** The client in Node. One process at a time has a user's state. */

import type { Agent as HttpAgent } from "node:http";
import { resolve } from "node:path";
import { FileStore } from "../platform/file-store.js";
import { nodeSockets } from "../platform/node-sockets.js";
import type { Client } from "./client.js";
import { type ErasableStore, processLock } from "./environment.js";
import type { Adoption, ClientOptions } from "./options.js";
import { sharedClient, storageName } from "./registry.js";

export interface NodeClientOptions extends ClientOptions {
  /** An existing folder on a local disk, which gets a state file for each user. */
  directory: string;
  /** Makes the connections to relays, for example through a proxy or with a private authority. */
  httpAgent?: HttpAgent | undefined;
  /** `state` is the path that was given to `open`. */
  adopt?: (Adoption & { state: string }) | undefined;
}

/** Return the user's client. This has no effect until the client is used. */
export function createClient(options: NodeClientOptions): Client {
  const name = storageName(options);
  const { directory, adopt } = options;
  if (typeof directory !== "string" || !directory)
    throw new TypeError("the option directory must name the folder for the state files");
  if (adopt && typeof adopt.state !== "string")
    throw new TypeError("the option adopt needs state, the path that was given to open");
  const path = resolve(directory, name);
  return sharedClient(path, options, {
    openSocket: nodeSockets(options.httpAgent),
    openStore: () => storeAt(path),
    openFormerStore: () => storeAt(adopt?.state as string),
    withLock: processLock(path),
  });
}

async function storeAt(path: string): Promise<ErasableStore> {
  const store = await FileStore.open(path);
  return Object.assign(store, { compact: () => store.load() }); // loading rewrites the file
}
