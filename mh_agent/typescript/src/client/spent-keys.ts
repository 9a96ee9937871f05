import type { Store } from "../agent/platform.js";
import { CALL_KEYS_TABLE } from "../core/outcomes.js";

/**
 * Return a store that drops the keys of the client's calls with the next write at which no send is unanswered.
 *
 * This is for platforms without tabs. There nobody else could repeat a call, and the keys would slow down each start.
 */
export function withoutSpentKeys(store: Store, isSending: () => boolean): Store {
  const stored = new Set<string>();
  const track = (records: ReadonlyMap<string, Uint8Array | null>) => {
    for (const [name, value] of records) {
      if (value && name.startsWith(`${CALL_KEYS_TABLE}/`)) stored.add(name);
      else stored.delete(name);
    }
  };
  return {
    ...store,
    load: async () => {
      const records = await store.load();
      track(records);
      return records;
    },
    commit: (changes) => {
      track(changes);
      if (isSending()) return store.commit(changes);
      const all = new Map(changes);
      for (const name of stored) all.set(name, null);
      stored.clear();
      return store.commit(all);
    },
  };
}
