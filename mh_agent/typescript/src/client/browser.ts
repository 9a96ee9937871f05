/** The client in a page, a worker or a service worker. */

import { AUTH_STORAGE, Auth, type AuthOptions } from "../auth/auth.js";
import type { Login } from "../auth/status.js";
import { IndexedDbStore } from "../platform/indexeddb-store.js";
import { requestPersistence } from "../platform/persistence.js";
import type { Client } from "./client.js";
import type { Activity, Environment } from "./environment.js";
import { FencedStore } from "./fenced-store.js";
import type { Adoption, ClientOptions } from "./options.js";
import { newClient, sharedClient, storageName } from "./registry.js";

interface StorageOptions {
  /**
   * Whether the client calls `navigator.storage.persist()` once a user is signed in; true by default. Firefox asks the
   * user for that permission. With false, the application can make the call at a moment of its choice.
   */
  persistStorage?: boolean | undefined;
}

export interface BrowserClientOptions extends ClientOptions, StorageOptions {
  /** `state` is the option of `open`, if the application has set it. */
  adopt?: (Adoption & { state?: string | undefined }) | undefined;
}

/** Return the object that signs users in and out, for all tabs. It has no effect until it is used. */
export function createAuth<L extends Login = Login>(options: AuthOptions<L> & StorageOptions): Auth<L> {
  return new Auth(
    options,
    environmentOf(AUTH_STORAGE),
    (own) => createClient({ ...options, ...own }),
    (own) => environmentOf(storageName(own)),
  );
}

/**
 * Return the user's client, which has no effect until it is used. This call signs the user in, also after a sign-out, so
 * a component gets its client from `createAuth`. A server may render that component too.
 */
export function createClient(options: BrowserClientOptions): Client {
  const name = storageName(options);
  const environment = environmentOf(name, options.adopt?.state);
  if (options.persistStorage ?? true) environment.keepStore = requestPersistence;
  // A server that renders pages must not keep a client for every user that it has seen.
  return "location" in globalThis ? sharedClient(name, options, environment) : newClient(options, environment).client;
}

function environmentOf(name: string, formerState?: string): Environment {
  return {
    isServiceWorker: "ServiceWorkerGlobalScope" in globalThis,
    openSocket: (url, protocol) => new WebSocket(url, protocol),
    openStore: (lost) => FencedStore.open(name, lost),
    openFormerStore: (group, host, signal) =>
      IndexedDbStore.open(formerState ?? `roamcast/${group}/${host}`, { signal }),
    withLock: async (lockOptions, work) => {
      if (!globalThis.navigator?.locks || !globalThis.indexedDB)
        throw new Error("Web Locks or IndexedDB are missing; serve the page by HTTPS or from localhost");
      await navigator.locks.request(name, lockOptions, work);
    },
    openChannel: (receive) => {
      const channel = new BroadcastChannel(name);
      channel.onmessage = ({ data }) => receive(data);
      return { post: (message) => channel.postMessage(message), close: () => channel.close() };
    },
    watch: watchPage,
  };
}

function watchPage(onActivity: (activity: Activity) => void, onNetwork: () => void): () => void {
  const { document } = globalThis as { document?: Document };
  const watching = new AbortController();
  const { signal } = watching;
  const page = { isFrozen: false, isLeft: false };
  const report = (change: Partial<typeof page>) => () => {
    Object.assign(page, change);
    onActivity(page.isFrozen || page.isLeft ? "frozen" : (document?.visibilityState ?? "hidden"));
  };
  document?.addEventListener("visibilitychange", report({}), { signal });
  document?.addEventListener("freeze", report({ isFrozen: true }), { signal });
  document?.addEventListener("resume", report({ isFrozen: false }), { signal });
  globalThis.addEventListener?.("pagehide", report({ isLeft: true }), { signal });
  globalThis.addEventListener?.("pageshow", report({ isLeft: false, isFrozen: false }), { signal });
  globalThis.addEventListener?.("online", onNetwork, { signal });
  report({})();
  return () => watching.abort();
}
