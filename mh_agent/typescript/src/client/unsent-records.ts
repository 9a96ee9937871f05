/** What stays of an agent's stored state after a sign-out, and after the end of its host. */

import { isPlaceholder, type Outgoing } from "../core/outbox.js";
import type { Records } from "../core/state.js";
import { decode, encode } from "../wire/cbor.js";
import { isSubscription } from "../wire/frames.js";

/**
 * The cells and tables that an agent needs to send, and to continue its stream later. They hold the user's own messages
 * and positions. Any record that is not named here counts as received data.
 */
const FOR_SENDING = new Set([
  ...["format", "owner", "incarnation", "proof", "exclusion", "attachment", "stations"],
  ...["numbers", "outbox", "failed", "forgotten", "keys", "calls"],
  ...["cursor", "token", "transfer", "given", "late", "notices", "ended"],
]);

interface Failure {
  state: string;
  reason?: string;
  became?: unknown;
}
type Kept = Outgoing & { message: number[]; failure?: Failure };
type Row<T> = [order: number, key: string | number, value: T];

/** Return the number of the application's messages that no station has stored yet. */
export function countPending(records: Records): number {
  return queued(records).length;
}

/** Return the records without anything that was received, and without the messages that a station has stored. */
export function forSending(records: Records): Records {
  const unsent = new Set([...queued(records), ...failed(records)].map(([, key]) => key));
  const kept = new Map(
    [...records].filter(([name]) => {
      const [table = "", ...key] = name.split("/");
      return table === "unsent" ? unsent.has(key.join("/")) : FOR_SENDING.has(table);
    }),
  );
  for (const [order, key, failure] of rowsOf<Failure>(records, "failed"))
    if (!unsent.has(key)) kept.set(`failed/${key}`, encode([order, key, { ...failure, reason: "" }]));
  return kept;
}

/** Return only the list of failed messages, for the user's next host. The outbox joins it, with `reason`. */
export function asFailures(records: Records, reason: string): Records {
  const { highestSent = Number.POSITIVE_INFINITY } = read<{ highestSent?: number }>(records.get("numbers")) ?? {};
  const stranded = queued(records).map(([order, key, kept]): Row<Kept> => {
    const state = (kept.message[1] as number) <= highestSent ? "unknown" : "refused";
    return [order, key, { ...kept, failure: { state, reason } }];
  });
  const rows = [...failed(records), ...stranded];
  return new Map(rows.map(([, key, kept], at) => [`unsent/${key}`, encode([at + 1, key, kept])]));
}

/** Return the application's messages in the outbox, as rows of the table `unsent`. */
function queued(records: Records): Row<Kept>[] {
  const [, incarnation32 = 0] = read<number[]>(records.get("incarnation")) ?? [];
  return rowsOf<Outgoing>(records, "outbox").flatMap(([order, number, { kind, to, body, properties }]) => {
    const kept = { kind, to, body, properties, message: [incarnation32, Number(number)] };
    return isPlaceholder(kept) || isSubscription(kind) ? [] : [[order, kept.message.join("/"), kept]];
  });
}

function failed(records: Records): Row<Kept>[] {
  return rowsOf<Kept>(records, "unsent").flatMap(([order, key, kept]) => {
    const failure = kept.failure ?? read<Row<Failure>>(records.get(`failed/${key}`))?.[2];
    if (!failure || failure.became) return [];
    return [[order, key, { ...kept, failure: { state: failure.state, reason: failure.reason ?? "" } }]];
  });
}

function rowsOf<T>(records: Records, table: string): Row<T>[] {
  return [...records]
    .map(([name, value]) => (name.startsWith(`${table}/`) ? read<Row<T>>(value) : undefined))
    .filter((row): row is Row<T> => Array.isArray(row) && !!row[2])
    .sort((a, b) => a[0] - b[0]);
}

/** A sign-out is the remedy for a damaged state, so it passes over a record that cannot be read. */
function read<T>(value: Uint8Array | undefined): T | undefined {
  try {
    return value && (decode(value) as T);
  } catch {
    return undefined;
  }
}
