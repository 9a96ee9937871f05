/** Give an account its key and its credential. */

import { readCredential } from "../agent/credential.js";
import { abortable } from "../agent/waiting.js";
import { messageOf, RoamcastError } from "../errors.js";
import type { Account } from "./account.js";
import { headerOf } from "./adoption.js";
import type { Setup } from "./environment.js";
import type { ClientOptions } from "./options.js";
import { CALLBACK_TIMEOUT, within } from "./time-limits.js";

const REFUSAL_CHARS_MAX = 200;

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
  const ask = async (signal: AbortSignal) => textOf(await options.enrol({ ...request, signal }));
  let credential: string;
  let owner: string;
  try {
    const answer = await within(timers, CALLBACK_TIMEOUT, (signal) => abortable(ask(signal), signal), stop);
    if (answer === undefined) throw new Error(`the backend did not answer within ${CALLBACK_TIMEOUT} s`);
    credential = answer;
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

async function textOf(answer: Awaited<ReturnType<ClientOptions["enrol"]>>): Promise<string> {
  if (typeof answer === "string") return answer;
  if (typeof answer?.text !== "function") throw new Error("enrol must return the credential's text, or a Response");
  const text = await answer.text();
  if (!answer.ok) throw new Error(`the backend answered ${answer.status}: ${text.slice(0, REFUSAL_CHARS_MAX)}`);
  return text;
}
