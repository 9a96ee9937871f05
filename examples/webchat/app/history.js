// The chat's own database, in IndexedDB. The client keeps only the messages that are still on their way.

/** Return the history `name`. `onChange` is called whenever any tab has changed it. */
export function openHistory(name, onChange) {
  const tabs = Object.assign(new BroadcastChannel(name), { onmessage: onChange });

  /** Each transaction has a connection of its own, because a browser may close one at any time. */
  function transact(mode, work) {
    return new Promise((resolve, reject) => {
      const opening = indexedDB.open(name);
      opening.onerror = () => reject(opening.error);
      opening.onupgradeneeded = () => {
        const rows = opening.result.createObjectStore("rows", { keyPath: "place", autoIncrement: true });
        rows.createIndex("id", "id", { unique: true });
      };
      opening.onsuccess = () => {
        const transaction = opening.result.transaction("rows", mode, { durability: "strict" });
        const request = work(transaction.objectStore("rows"));
        transaction.oncomplete = () => resolve(request?.result);
        transaction.onabort = () => reject(transaction.error);
        opening.result.close();
      };
    });
  }

  async function write(work) {
    await transact("readwrite", work);
    tabs.postMessage(null);
    onChange();
  }

  /** Save the row that `change` makes of the one with this id, if it makes any. */
  const edit = (id, change) =>
    write((rows) => {
      rows.index("id").get(id).onsuccess = ({ target }) => {
        const row = change(target.result);
        if (row) rows.put(row);
      };
    });

  return {
    /** Return all rows, oldest first. */
    all: () => transact("readonly", (rows) => rows.getAll()),
    /** A message that is delivered again has the same id, so it appears once. */
    add: (row, signal) => edit(row.id, (known) => !known && !signal?.aborted && row),
    /** Change a row, unless another tab has already moved it on from its state. */
    mark: ({ id, state }, fields) => edit(id, (known) => known?.state === state && { ...known, ...fields }),
    erase: () => write((rows) => rows.clear()),
  };
}
