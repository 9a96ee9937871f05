/** The client and the agent in React Native. They need `randomBytes`, or a polyfill for `crypto.getRandomValues`. */

import { lockInTurn } from "./agent/open-queue.js";
import { secureRandomBytes } from "./agent/platform.js";
import { type Agent, type AgentOptions, openAgent, type Platform } from "./index.js";
import { type Database, SqliteStore } from "./platform/sqlite-store.js";

export { createAuth, createClient, type ReactNativeClientOptions } from "./client/react-native.js";
export * from "./index.js";
export type { Database };

export interface ReactNativeOptions extends AgentOptions {
  /** An open database of expo-sqlite or op-sqlite that nothing else uses. The agent does not close it. */
  database: Database;
}

/** Open the agent of a credential, given as text. */
export function open(credential: string, options: ReactNativeOptions): Promise<Agent> {
  if (!options?.database) return Promise.reject(new TypeError("the option database must be an open SQLite database"));
  const platform: Platform = {
    openStore: (_group, name) => lockInTurn(name, () => SqliteStore.open(options.database), options.signal),
    openSocket: (url, protocol) => new WebSocket(url, protocol),
    randomBytes: secureRandomBytes,
  };
  return openAgent(credential, platform, options);
}
