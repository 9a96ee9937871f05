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
        opening.result.createObjectStore("rows", { autoIncrement: true }).createIndex("id", "id", { unique: true });
        opening.result.createObjectStore("marks");
      };
      opening.onsuccess = () => {
        const transaction = opening.result.transaction(["rows", "marks"], mode, { durability: "strict" });
        const requests = work(transaction.objectStore("rows"), transaction.objectStore("marks"));
        transaction.oncomplete = () => resolve(requests.map(({ result }) => result));
        transaction.onerror = transaction.onabort = ({ target }) => reject(target.error);
        transaction.commit(); // at once, or a tab that is frozen now would block the others
        opening.result.close();
      };
    });
  }

  const write = (work) =>
    transact("readwrite", work).finally(() => {
      tabs.postMessage(null);
      onChange();
    });

  return {
    /** Return all rows with their marks, oldest first. */
    async all() {
      const [rows, marks] = await transact("readonly", (rows, marks) => [rows.getAll(), marks.getAll()]);
      const latest = new Map(marks.map((mark) => [mark.id, mark]));
      return rows.map((row) => ({ ...row, ...latest.get(row.id) }));
    },
    /** A message that is delivered again has the same id, so it appears once. */
    add: (row, signal) =>
      write((rows) => (signal?.aborted ? [] : [rows.add(row)])).catch((error) => {
        if (error.name !== "ConstraintError") throw error;
      }),
    /** Record a row's state. A final state sorts after `pending`, so a slower tab cannot undo it. */
    mark: ({ id }, mark) => write((_, marks) => [marks.put({ id, ...mark }, [id, mark.state === "pending" ? 0 : 1])]),
    erase: () => write((rows, marks) => [rows.clear(), marks.clear()]),
  };
}
