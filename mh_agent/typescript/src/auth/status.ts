/** What `Auth` tells the application. */

import type { Client } from "../client/client.js";
import type { OutboxStatus } from "../client/snapshots.js";

/** One sign-in of a user. The application may add any fields that JSON can hold, such as a token for its backend. */
export interface Login {
  /** The user's id, as for `createClient`. */
  user: string;
  /** The backend's id for this sign-in, which is new each time. It alone stays on the device until `revoke` succeeds. */
  id: string;
}

export interface UserOutbox extends OutboxStatus {
  readonly user: string;
}

interface Common {
  /** Why the storage cannot be read, or the sign-out has not been completed yet. A failed step is tried again. */
  readonly problem: string | null;
  /**
   * In the state `signed-out`, the number of messages that the option `discard` has erased. Otherwise 0.
   *
   * Only the tabs that took part in the sign-out have the number, and only until a reload or the next sign-in.
   */
  readonly discarded: number;
  /** True while the client's status says so. Ask the user to sign in, and call `signIn` without a `signOut`. */
  readonly signInRequired: boolean;
  /** The signed-out users whose messages are still on this device. */
  readonly outboxes: readonly UserOutbox[];
}

export type AuthStatus<L extends Login = Login> = Common &
  (
    | {
        readonly state: "signed-in";
        readonly login: L;
        readonly client: Client;
        /**
         * The id under which to keep the application's data. It is `login.id`, unless logins expire and the user has
         * signed in again under a new id. It then stays that of the first login.
         */
        readonly dataKey: string;
      }
    | {
        readonly state: "starting" | "signing-out" | "signed-out";
        readonly login: null;
        readonly client: null;
        readonly dataKey: null;
      }
  );

export const UNKNOWN = {
  state: "starting",
  login: null,
  client: null,
  dataKey: null,
  signInRequired: false,
  problem: null,
  discarded: 0,
  outboxes: [],
} as const;
