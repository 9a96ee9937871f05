/** The options of `createClient` that all platforms share. */

import type { CredentialAnswer } from "../agent/backend.js";
import { type AgentOptions, settingsOf } from "../agent/open.js";
import type { AskBackend } from "./revocation.js";

export interface EnrolRequest {
  /** The client's user. The backend compares it with its own session, and refuses any other. */
  user: string;
  /** 16 hex digits that identify this user's installation. They are a part of the host's name. */
  device: string;
  publicKey: string;
  /**
   * Set only when a login that expires is renewed: the host that the answer must name, also after a new sign-in. The
   * backend checks that it is one of this user's hosts.
   */
  host?: string | undefined;
  /** Aborts when the client no longer waits for the answer. */
  signal: AbortSignal;
}

/**
 * A host that the application has run with `open`.
 *
 * The client moves that host's state into its own storage if the user has no state yet. It first waits until no agent
 * has the state open.
 */
export interface Adoption {
  /** The name of this user's host. A credential of another host is left alone, because it is another user's. */
  host: string;
  /** As given to `open`. Without a credential there is nothing to adopt. */
  credential: string | null | undefined;
  secretKey?: string | undefined;
}

export interface ClientOptions
  extends Pick<AgentOptions, "relays" | "pingIdle" | "settings" | "randomBytes" | "timers" | "crypto"> {
  /**
   * The id of the signed-in user. Each user has a key, a credential and a state of their own, in a storage that is
   * named `roamcast-` followed by a hash of this id.
   *
   * Until the user's client is closed or signed out, `createClient` returns that client again. Such a call replaces its
   * `enrol`, and the other options are ignored.
   */
  user: string;
  /**
   * Ask the backend to enrol the key, and return the credential as text or a response. A failure is retried.
   *
   * If the login expires, this is called again with the same key for each renewal. Return a response with the status
   * 401 or 403, or throw `SignInRequired`, if the user must sign in again.
   */
  enrol(request: EnrolRequest): Promise<CredentialAnswer>;
  adopt?: Adoption | undefined;
  /** @internal Called before each use of the key. It rejects if the user has signed out. */
  checkLogin?: (() => Promise<LoginFacts>) | undefined;
}

/** What a client knows of its login, under `Auth`. */
export interface LoginFacts {
  id: string;
  /** Whether it has taken over the host of an earlier login. */
  isHeir: boolean;
  checkRevoked: AskBackend | undefined;
}

export function checkOptions(options: ClientOptions): void {
  if (typeof options?.user !== "string" || !options.user)
    throw new TypeError("the option user must be the id of the signed-in user, as a string");
  if (typeof options.enrol !== "function")
    throw new TypeError("the option enrol must be a function that fetches a credential from your backend");
  if (options.adopt && typeof options.adopt.host !== "string")
    throw new TypeError("the option adopt needs host, the name of this user's existing host");
  settingsOf(options);
}
