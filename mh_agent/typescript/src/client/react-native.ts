/** The client in React Native. The application passes in the native modules, so the package depends on none. */

import { AUTH_STORAGE, Auth, type AuthOptions } from "../auth/auth.js";
import type { Login } from "../auth/status.js";
import { type Database, SqliteStore } from "../platform/sqlite-store.js";
import type { Client } from "./client.js";
import { type Environment, type ErasableStore, processLock } from "./environment.js";
import type { Adoption, ClientOptions } from "./options.js";
import { sharedClient, storageName } from "./registry.js";

export interface ReactNativeClientOptions extends ClientOptions {
  /**
   * Open or create a database, as expo-sqlite's `openDatabaseAsync` does. The client chooses a name for each user, and
   * closes the database.
   */
  openDatabase(name: string): Database | Promise<Database>;
  /** React Native's `AppState`. The client detaches while the app is in the background. */
  appState: {
    readonly currentState: string | null | undefined;
    addEventListener(type: "change", listener: (state: string) => void): { remove(): void } | undefined;
  };
  /** The module expo-secure-store, or one like it. Without it, the secret key is kept in the database. */
  keystore?:
    | {
        getItemAsync(name: string): Promise<string | null>;
        setItemAsync(name: string, value: string): Promise<void>;
        deleteItemAsync(name: string): Promise<void>;
      }
    | undefined;
  /** Subscribe to changes of network, as NetInfo's `addEventListener` and expo-network's `addNetworkStateListener` do. */
  watchNetwork?: ((listener: (network: Network) => void) => (() => void) | { remove(): void }) | undefined;
  /** `database` is the name of the database that was given to `open`. */
  adopt?: (Adoption & { database: string }) | undefined;
}

interface Network {
  type?: string | undefined;
  isConnected?: boolean | null | undefined;
}

type NativeModules = Pick<ReactNativeClientOptions, "openDatabase" | "appState" | "keystore" | "watchNetwork">;

/** Return the object that signs users in and out. It has no effect until it is used. */
export function createAuth<L extends Login = Login>(options: AuthOptions<L> & NativeModules): Auth<L> {
  return new Auth(
    options,
    environmentOf(AUTH_STORAGE, options),
    (own) => createClient({ ...options, ...own }),
    (own) => environmentOf(storageName(own), options),
  );
}

/**
 * Return the user's client, which has no effect until it is used. This call signs the user in, also after a sign-out, so
 * a component gets its client from `createAuth`.
 */
export function createClient(options: ReactNativeClientOptions): Client {
  const name = storageName(options);
  return sharedClient(name, options, environmentOf(name, options));
}

function environmentOf(name: string, options: NativeModules & Pick<ReactNativeClientOptions, "adopt">): Environment {
  const { openDatabase, appState, keystore, watchNetwork, adopt } = options;
  if (typeof openDatabase !== "function")
    throw new TypeError("the option openDatabase must be a function, such as openDatabaseAsync of expo-sqlite");
  if (typeof appState?.addEventListener !== "function")
    throw new TypeError("the option appState must be the AppState of react-native");
  if (adopt && typeof adopt.database !== "string")
    throw new TypeError("the option adopt needs database, the name of the database that was given to open");
  return {
    openSocket: (url, protocol) => new WebSocket(url, protocol),
    openStore: async () => storeIn(await reclaimed(await openDatabase(`${name}.db`))),
    openFormerStore: async () => storeIn(await openDatabase(adopt?.database as string)),
    withLock: processLock(name),
    keystore: keystore && {
      get: () => keystore.getItemAsync(name),
      set: (key) => keystore.setItemAsync(name, key),
      delete: () => keystore.deleteItemAsync(name),
    },
    watch: (onActivity, onNetwork) => {
      // `inactive` is a brief state of iOS, as under the control centre.
      const report = (state: unknown) => onActivity(state === "background" ? state : "visible");
      const subscriptions = [appState.addEventListener("change", report), watchNetwork?.(onNewNetwork(onNetwork))];
      report(appState.currentState);
      return () => {
        for (const one of subscriptions) typeof one === "function" ? one() : one?.remove();
      };
    },
  };
}

/** The libraries also report changes of signal strength, which are no reason to reconnect. */
function onNewNetwork(action: () => void): (network: Network) => void {
  let current: string | null = null;
  return ({ type = "unknown", isConnected }) => {
    const before = current;
    current = isConnected === false ? null : type;
    if (current && current !== before) action();
  };
}

/** Return a store that closes its database, so that a broken connection is replaced at the next opening. */
async function storeIn(database: Database & { closeAsync?(): unknown; close?(): unknown }): Promise<ErasableStore> {
  const close = async () => (database.closeAsync ?? database.close)?.call(database);
  const store = await SqliteStore.open(database).catch(async (error) => {
    await close().catch(() => {});
    throw error;
  });
  return {
    load: () => store.load(),
    commit: (changes) => store.commit(changes),
    compact: () => run(database, "VACUUM").then(() => run(database, "PRAGMA wal_checkpoint(TRUNCATE)")),
    close: () => store.close().finally(close),
  };
}

/** A native connection can outlive a reload of the JavaScript. Under the lock, no agent is using what was left on it. */
async function reclaimed(database: Database): Promise<Database> {
  for (const sql of ["ROLLBACK", "DROP TABLE temp.roamcast_in_use"]) await run(database, sql).catch(() => {});
  return database;
}

async function run(database: Database, sql: string): Promise<unknown> {
  return "getAllAsync" in database ? database.getAllAsync(sql, []) : database.execute(sql, []);
}
