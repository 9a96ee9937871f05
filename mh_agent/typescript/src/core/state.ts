/**
 * The durable state as named records. Each part of the core owns its cells and tables.
 *
 * `takeChanges` returns everything that has changed as one transaction. Any state that a store holds is therefore one
 * that the core had between two inputs. The names and values of the records are a stored format: see FORMAT.
 */

import { DecodeError, RoamcastError } from "../errors.js";
import { equal } from "../wire/bytes.js";
import { decode, encode } from "../wire/cbor.js";

/** Increase this when a record changes its meaning, or when an older release must not ignore a new one. */
const FORMAT = 2;

export type Records = Map<string, Uint8Array>;
/** The new value of each record; null deletes it. */
export type Changes = Map<string, Uint8Array | null>;

interface Cell {
  read: () => unknown;
  saved: Uint8Array | undefined;
}

export class State {
  /** Format 2 adds only parked events. A state without any keeps format 1, so that an older release can open it. */
  hasParked = false;
  private readonly cells = new Map<string, Cell>();
  private readonly rows = new Map<string, unknown>();
  private isDue = false;
  /** By table, the stored rows that no part of the core has asked for yet. */
  private readonly storedRows = new Map<string, unknown[]>();

  /** `stored` is consumed. `owner` names the group and the host. Throws RoamcastError. */
  constructor(
    private readonly stored: Records,
    owner: string,
  ) {
    const isNew = stored.size === 0;
    const format = this.cell("format", () => (this.hasParked ? FORMAT : 1));
    if (format !== undefined && format > FORMAT) {
      throw new RoamcastError("state", `the state has format ${format}, from a later release; upgrade this package`);
    }
    const storedOwner = this.cell("owner", () => owner);
    if (!isNew && (format === undefined || storedOwner === undefined)) throw damaged("its first records are missing");
    if (!isNew && storedOwner !== owner) {
      throw new RoamcastError("state", `the state belongs to ${storedOwner}; give ${owner} a state of its own`);
    }
    stored.forEach((value, record) => {
      const table = record.slice(0, record.indexOf("/") + 1);
      if (!table) return;
      if (!this.storedRows.has(table)) this.storedRows.set(table, []);
      this.storedRows.get(table)?.push(decodeRecord(record, value));
      stored.delete(record);
    });
  }

  /** Save the result of `read` whenever it has changed. Return the stored value, if any. */
  cell<T>(name: string, read: () => T): T | undefined {
    const saved = this.stored.get(name);
    this.stored.delete(name);
    this.cells.set(name, { read, saved });
    return saved && (decodeRecord(name, saved) as T);
  }

  /** Return the stored table with this name. */
  table<K extends string | number, V>(name: string): Table<K, V> {
    const rows = (this.storedRows.get(`${name}/`) ?? []) as Row<K, V>[];
    this.storedRows.delete(`${name}/`);
    return new Table(rows, (key, row, isLazy) => {
      this.rows.set(`${name}/${key}`, row);
      this.isDue ||= !isLazy;
    });
  }

  /** Return the changes since the last call. Lazy ones wait for another change. */
  takeChanges(): Changes {
    const changes: Changes = new Map();
    for (const [name, cell] of this.cells) {
      const value = encode(cell.read());
      if (cell.saved && equal(cell.saved, value)) continue;
      cell.saved = value;
      changes.set(name, value);
    }
    if (changes.size || this.isDue) {
      for (const [name, row] of this.rows) changes.set(name, row === null ? null : encode(row));
      this.rows.clear();
      this.isDue = false;
    }
    return changes;
  }
}

type Row<K, V> = readonly [order: number, key: K, value: V];

/** A map with one record for each entry. It keeps the order of insertion, also across restarts. */
export class Table<K extends string | number, V> {
  private readonly rows: Map<K, Row<K, V>>;
  private order: number;

  constructor(
    stored: Row<K, V>[],
    private readonly changed: (key: K, row: Row<K, V> | null, isLazy: boolean) => void,
  ) {
    stored.sort((a, b) => a[0] - b[0]);
    this.rows = new Map(stored.map((row) => [row[1], row]));
    this.order = stored[stored.length - 1]?.[0] ?? 0;
  }

  get size(): number {
    return this.rows.size;
  }

  get firstKey(): K | undefined {
    return this.rows.keys().next().value;
  }

  get(key: K): V | undefined {
    return this.rows.get(key)?.[2];
  }

  entries(): [K, V][] {
    return Array.from(this.rows.values(), ([, key, value]) => [key, value]);
  }

  set(key: K, value: V, { isLazy = false } = {}): void {
    const row = [this.rows.get(key)?.[0] ?? ++this.order, key, value] as const;
    this.rows.set(key, row);
    this.changed(key, row, isLazy);
  }

  delete(key: K, { isLazy = false } = {}): void {
    if (this.rows.delete(key)) this.changed(key, null, isLazy);
  }

  /** Delete the oldest entries beyond `size`. */
  limit(size: number): void {
    for (const key of this.rows.keys()) {
      if (this.rows.size <= size) return;
      this.delete(key);
    }
  }

  clear(): void {
    this.limit(0);
  }
}

export function damaged(detail: string): RoamcastError {
  return new RoamcastError("state", `the state is damaged: ${detail}; delete it to continue as a new incarnation`);
}

function decodeRecord(name: string, value: Uint8Array): unknown {
  try {
    return decode(value);
  } catch (error) {
    throw error instanceof DecodeError ? damaged(`its record ${name} cannot be read`) : error;
  }
}
