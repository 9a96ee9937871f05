/** React hooks for a client of any platform. */

import { useCallback, useEffect, useInsertionEffect, useMemo, useState, useSyncExternalStore } from "react";
import { UNKNOWN } from "./auth/status.js";
import { SavedView } from "./client/saved-view.js";
import { STARTING } from "./client/snapshots.js";
import { type UnsentList, UnsentView } from "./client/unsent-view.js";
import type {
  Auth,
  AuthStatus,
  BatchHandler,
  Client,
  ClientEvent,
  ClientReceipt,
  ClientStatus,
  EventHandler,
  Login,
  MessageKey,
} from "./index.js";

/** Return who is signed in, with that user's client, and render again when it changes. */
export function useAuth<L extends Login>(auth: Auth<L>): AuthStatus<L> {
  const subscribe = useCallback((changed: () => void) => auth.onStatus(changed), [auth]);
  return useSyncExternalStore<AuthStatus<L>>(
    subscribe,
    () => auth.status,
    () => UNKNOWN,
  );
}

/** Return the client's status, and render again when it changes. */
export function useStatus(client: Client): ClientStatus {
  const subscribe = useCallback((changed: () => void) => client.onStatus(changed), [client]);
  return useSyncExternalStore(
    subscribe,
    () => client.status,
    () => STARTING,
  );
}

/** Save events while the component is mounted, as with `client.onEvent`. The handler runs in only one tab. */
export function useEvents(client: Client, handler: EventHandler): void {
  const latest = useLatest(client, handler);
  useEffect(() => client.onEvent((event, context) => latest.current(event, context)), [client, latest]);
}

/** Save batches of events while the component is mounted, as with `client.onBatch`. The handler runs in only one tab. */
export function useBatches(client: Client, handler: BatchHandler): void {
  const latest = useLatest(client, handler);
  useEffect(() => client.onBatch((events, context) => latest.current(events, context)), [client, latest]);
}

/**
 * Return the messages of `client.unsent`, and render again when any tab changes them.
 *
 * An answered request stays until every `useSaved` of this client has read again, so that a screen never lacks both. If
 * the tab may have missed events, as after a freeze, that applies to every direct message that has left the list
 * meanwhile.
 *
 * The list's `isKnown` is false until the agent has answered, so only then does an empty list mean that there are none.
 * A request of this tab without an `idempotencyKey` is in it as soon as its send resolves.
 */
export function useUnsent(client: Client): UnsentList {
  const view = useMemo(() => new UnsentView(client), [client]);
  return useSyncExternalStore(view.subscribe, view.current, view.current);
}

/**
 * Return what `load` reads from the application's database, and read again when any tab has saved an event.
 *
 * The result is undefined until the first read for this client and these dependencies, and after a sign-out.
 *
 * `load` is called at the mount, at `client.onSaved`, and when the dependencies change. If it fails, the error is
 * logged, the last result stays, and it is called again after 0.5 s at first and 30 s at most. A call that takes 30 s
 * is logged, and still awaited.
 */
export function useSaved<T>(
  client: Client,
  load: () => T | Promise<T>,
  dependencies: readonly unknown[] = [],
): T | undefined {
  const latest = useLatest(client, load);
  const view = useMemo(() => new SavedView(client, () => latest.current()), [client, latest, ...dependencies]);
  return useSyncExternalStore(view.subscribe, view.current, view.current);
}

/** Be told of each saved event while the component is mounted, as with `client.observe`. This works in every tab. */
export function useObserver(client: Client, listener: (event: ClientEvent) => void): void {
  const latest = useLatest(client, listener);
  useEffect(() => client.observe((event) => latest.current(event)), [client, latest]);
}

/** Return the current receipt of the message with this key. It is null without a key, and until the agent answers. */
export function useReceipt(client: Client, key: MessageKey | null | undefined): ClientReceipt | null {
  const text = key ? JSON.stringify(key) : null; // a key from a database is a new array at each render
  const [known, setKnown] = useState<{ client: Client; text: string; receipt: ClientReceipt }>();
  useEffect(() => {
    if (text) return client.watchReceipt(JSON.parse(text), (receipt) => setKnown({ client, text, receipt }));
  }, [client, text]);
  return known?.client === client && known.text === text ? known.receipt : null;
}

/**
 * Return a box with the value of the latest render for this client.
 *
 * When the user changes, the former client stays subscribed until the effects have run. It keeps its own box, so that
 * its events cannot reach the next user's handler.
 */
function useLatest<T>(client: Client, value: T): { current: T } {
  // biome-ignore lint/correctness/useExhaustiveDependencies: one box for each client, whatever its content
  const box = useMemo(() => ({ current: value }), [client]);
  useInsertionEffect(() => {
    box.current = value;
  });
  return box;
}
