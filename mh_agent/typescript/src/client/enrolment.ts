/** Give an account its key and its credential, and renew that. */

import { askBackend, type CredentialSource, textOf } from "../agent/backend.js";
import { readCredential, renewedPass } from "../agent/credential.js";
import { throwIfAborted } from "../agent/waiting.js";
import { messageOf, RoamcastError, SignInRequired } from "../errors.js";
import type { Account, Identity } from "./account.js";
import { headerOf } from "./adoption.js";
import type { Setup } from "./environment.js";

/**
 * The key is saved before the backend sees it, so a lost answer leads to the same request again.
 *
 * `device` is set if the browser has cleared the store of a running client. The backend then gives the same host a new
 * key, provided that the user is still signed in.
 */
export async function enrol(setup: Setup, account: Account, device: string | null, stop: AbortSignal): Promise<void> {
  const identity = account.profile.identity ?? (await account.newIdentity(device));
  if (!account.profile.identity) await account.update({ identity });
  const secretKey = await account.secretKey();
  const { options, timers } = setup;
  const request = { user: options.user, device: identity.device, publicKey: identity.publicKey };
  let credential: string;
  let owner: string;
  try {
    credential = await askBackend(({ signal }) => options.enrol({ ...request, signal }), timers, stop);
    const { group, name } = readCredential(credential, { ...options, secretKey });
    owner = `${group}/${name}`;
  } catch (error) {
    throw new RoamcastError("enrolment", `the device could not be enrolled: ${messageOf(error)}`, { cause: error });
  }
  // The failed messages of a former host become part of the new state.
  await account.update(
    { identity: { ...identity, credential } },
    account.counts.failed ? headerOf(new Map(), owner) : undefined,
  );
}

/**
 * Return the callback with which the account's agent renews its login. It saves each new credential, and each refusal.
 *
 * Its signal aborts when the agent closes, so a late answer cannot bring back what a sign-out has erased.
 */
export function renewalOf(setup: Setup, account: Account, secretKey: string): CredentialSource {
  return async ({ signal }) => {
    const { options } = setup;
    const identity = account.profile.identity as Identity;
    const { device, publicKey } = identity;
    const read = (text: string) => readCredential(text, { ...options, secretKey });
    const { group, name } = read(identity.credential as string);
    if (!account.profile.isRenewing) await account.update({ isRenewing: true });
    let credential: string;
    try {
      throwIfAborted(signal);
      credential = await textOf(await options.enrol({ user: options.user, device, publicKey, host: name, signal }));
    } catch (error) {
      if (error instanceof SignInRequired && !signal.aborted && !account.profile.signInRequired)
        await account.update({ signInRequired: true });
      throw error;
    }
    renewedPass(credential, { group, name, publicKey });
    read(credential); // the next start must be able to open it
    throwIfAborted(signal);
    await account.update({ identity: { ...identity, credential }, signInRequired: undefined });
    return credential;
  };
}
