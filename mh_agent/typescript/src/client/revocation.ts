/** Find out whether a host has ended for good. A refusal in the handshake can be forged, so the backend is asked. */

import type { Agent } from "../agent/agent.js";
import { CALLBACK_TIMEOUT, pause, retryDelay, within } from "../agent/time-limits.js";
import type { Timers } from "../agent/timers.js";
import { abortable, throwIfAborted } from "../agent/waiting.js";
import { RoamcastError } from "../errors.js";
import type { Account } from "./account.js";
import type { LoginFacts } from "./options.js";

/** The backend's statement that it has revoked a host. */
export interface Revocation {
  /** The cause, which becomes the `reason` of each message that could not be sent. */
  reason: string;
  /** Erase those messages, because the account has been deleted. */
  discard?: boolean | undefined;
}

export type AskBackend = (signal: AbortSignal) => Promise<Revocation | null | undefined>;

/** Resolves when the backend, or a station after the handshake, has said that the host has ended. */
export async function revocationOf(
  agent: Agent,
  ask: AskBackend | undefined,
  timers: Timers,
  signal: AbortSignal,
): Promise<Revocation> {
  for (let attempts = 1; ; attempts++) {
    const isRefused = await agent.waitFor(() => agent.status.keyRefused || !!agent.status.ended, { signal });
    if (!isRefused) throw new Error("the agent has stopped");
    const asking = within(timers, CALLBACK_TIMEOUT, async (over) => ask && abortable(ask(over), over), signal);
    const answer = await asking.catch(() => null);
    throwIfAborted(signal);
    if (typeof answer?.reason === "string") return answer;
    const { ended, problem } = agent.status;
    // Before WELCOME, a station also says `revoked` of a key that it does not know yet.
    if (ended === "gone" || (ended === "revoked" && agent.isExcluded && !ask)) return { reason: String(problem) };
    if (ended) throw new RoamcastError("ended", String(problem)); // only a new agent would try again
    await pause(timers, retryDelay(attempts + 1), signal);
  }
}

/** Return whether the account's host has had no session since this sign-in took it over. */
export function isUntried({ profile }: Account, login: LoginFacts | undefined): boolean {
  return !!profile.departure || (!!login?.isHeir && profile.heir !== login.id);
}

/**
 * Return why a host from an earlier sign-in has ended, or null if it stays.
 *
 * A refusal in the handshake proves nothing. If the backend cannot be asked, it counts only where the user has already
 * answered it by signing out and in again, because that user has no other way to a new host.
 */
export async function endOfInherited(
  agent: Agent,
  account: Account,
  login: LoginFacts | undefined,
  timers: Timers,
  signal: AbortSignal,
): Promise<Revocation | null> {
  const isRefused = ({ state, keyRefused, ended } = agent.status) =>
    ended === "gone" ||
    (keyRefused && state !== "attaching" && (agent.isExcluded || !!account.profile.departure?.isRemedy));
  const firstAttempt = async () => {
    if (!isUntried(account, login)) return null;
    const isDecided = () => agent.status.state === "open" || (!login?.checkRevoked && isRefused());
    if (!(await agent.waitFor(isDecided, { signal }))) return null;
    if (isRefused()) return { reason: "the stations refuse the key of the former sign-in" };
    await account.update({ departure: undefined, heir: login?.id });
    return null;
  };
  if (!login?.checkRevoked) return firstAttempt();
  firstAttempt().catch(() => {}); // the agent reports a store that cannot be written
  return revocationOf(agent, login.checkRevoked, timers, signal);
}
