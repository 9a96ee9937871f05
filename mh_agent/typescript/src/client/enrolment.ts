/** Give an account its key and its credential. */

import { askBackend } from "../agent/backend.js";
import { readCredential } from "../agent/credential.js";
import { messageOf, RoamcastError } from "../errors.js";
import type { Account } from "./account.js";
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
