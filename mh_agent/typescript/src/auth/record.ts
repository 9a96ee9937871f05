/** The one record in which all tabs keep who is signed in, and what remains to be done after a sign-out. */

import { within } from "../agent/time-limits.js";
import type { Timers } from "../agent/timers.js";
import type { Environment } from "../client/environment.js";
import type { SignOutIntent } from "../client/protocol.js";
import type { OutboxStatus } from "../client/snapshots.js";
import { RoamcastError } from "../errors.js";
import { decodeText, encodeText } from "../wire/bytes.js";
import type { Login } from "./status.js";

/** The record's name and its value, which is JSON, are a stored format. */
const NAME = "auth";
const FORMAT = 3;
/** A tab that has the lock for this many seconds is frozen. The store refuses its write once the lock is taken. */
const LOCK_TIMEOUT = 3;

/** The messages that a signed-out user has left in that user's storage. */
export interface Outbox {
  user: string;
  /** The time of the sign-out. */
  since: number;
  /** The logins that have used the host, beginning with the one that enrolled it. Empty once they are to be revoked. */
  ids: string[];
  status: OutboxStatus;
  /** Set once the key is erased, and only failed messages remain. */
  isEnded?: boolean;
  /** The time at which the application asked to erase them. */
  discardedAt?: number;
}

export interface Saved<L extends Login> {
  format: number;
  login: L | null;
  /** The ids of the earlier logins whose host `login` has inherited, in the order of `Outbox.ids`. */
  inherited: string[];
  /** The ids of the earlier logins that `login` continues, oldest first. Their data has not been erased. */
  continued: string[];
  /** Set from the start of the sign-out of `login`. `heir` is a new login of the same user, which keeps the host. */
  ending: (Pick<SignOutIntent, "since" | "until" | "leave" | "discard"> & { heir?: L | undefined }) | null;
  outboxes: Outbox[];
  /** The ids of the ended logins that the backend has yet to revoke. */
  unrevoked: string[];
}

/** Return the changes for the current value, or null for none. */
export type Change<L extends Login> = (saved: Saved<L>) => Partial<Saved<L>> | null;

const NOBODY = { format: 1, login: null, inherited: [], continued: [], ending: null, outboxes: [], unrevoked: [] };

export class AuthRecord<L extends Login> {
  /** `written` is called after each change. */
  constructor(
    private readonly environment: Environment,
    private readonly timers: Timers,
    private readonly written: () => void,
  ) {}

  read(): Promise<Saved<L>> {
    return this.update(() => null);
  }

  /** Apply a change durably, and return the result. */
  async update(change: Change<L>): Promise<Saved<L>> {
    const { environment } = this;
    const lost = new AbortController();
    let result: Saved<L> | undefined;
    const work = async () => {
      result = await this.transact(change, lost.signal);
    };
    try {
      await within(this.timers, LOCK_TIMEOUT, (signal) => environment.withLock({ signal }, work));
      if (!result) await environment.withLock({ steal: true }, work);
    } finally {
      lost.abort();
    }
    return result as Saved<L>;
  }

  private async transact(change: Change<L>, lost: AbortSignal): Promise<Saved<L>> {
    const store = await this.environment.openStore(lost);
    try {
      const stored = (await store.load()).get(NAME);
      const before: Saved<L> = { ...NOBODY, ...(stored && JSON.parse(decodeText(stored))) };
      if (before.format > FORMAT)
        throw new RoamcastError("state", "the sign-in was saved by a later release; upgrade this package");
      const changes = change(before);
      if (!changes) return before;
      const after = { ...before, ...changes };
      // Format 1 cannot say that a host outlasts its login, so a tab that knows no other must leave such a record alone.
      // A tab that knows only format 2 would not erase the data of the continued logins.
      const outlastsLogin = after.ending || after.inherited.length || after.outboxes.length;
      const format = after.continued.length ? FORMAT : outlastsLogin ? 2 : 1;
      const text = JSON.stringify({ ...after, format });
      await store.commit(new Map([[NAME, encodeText(text)]]));
      this.written();
      if (changes.ending === null) await store.compact?.(); // the login may have held a token
      return JSON.parse(text);
    } finally {
      await store.close().catch(() => {}); // everything is durable, or the write has the better error
    }
  }
}
