/**
 * Move a state that `open` has made into a client's store. After a crash, the next run continues.
 *
 * 1. The former store gets another owner, so that `open` refuses it. Two copies of a state would replace each other.
 * 2. The client's store gets the records, the key and the credential in one transaction.
 * 3. The former store is emptied, apart from its new owner.
 */

import { readCredential } from "../agent/credential.js";
import { type Records, State } from "../core/state.js";
import { messageOf } from "../errors.js";
import { equal } from "../wire/bytes.js";
import { encode } from "../wire/cbor.js";
import { encodeKey } from "../wire/z85.js";
import { type Account, replaceAll } from "./account.js";
import type { ErasableStore, Setup } from "./environment.js";

const ADOPTER = "a client, which has adopted it";
const EMPTIED = "emptied";

export async function adopt({ options, environment }: Setup, account: Account, signal: AbortSignal): Promise<void> {
  const { identity, isAdopting } = account.profile;
  if (!options.adopt?.credential || (identity && !isAdopting)) return;
  const { host, credential, secretKey } = options.adopt;
  const { group, name, keys } = readCredential(credential, { ...options, secretKey });
  if (name !== host) return;
  const former = await environment.openFormerStore(group, name, signal);
  try {
    const records = await former.load();
    if (!identity) {
      if (records.has(EMPTIED)) return; // it was adopted before, and the user has signed out since
      const state = stateOf(records, `${group}/${name}`);
      await former.commit(headerOf(new Map(), ADOPTER));
      const pair = { publicKey: encodeKey(keys.publicKey), secretKey: encodeKey(keys.secretKey) };
      const adopted = { ...(await account.newIdentity(null, pair)), credential };
      await account.update({ identity: adopted, isAdopting: true }, state);
    }
    await empty(former);
    await account.update({ isAdopting: false });
  } finally {
    await former.close();
  }
}

/** Empty the former store, even if it is damaged. Throws if it is another host's, of a later format, or no state. */
export async function eraseFormer({ options, environment }: Setup, signal: AbortSignal): Promise<void> {
  if (!options.adopt?.credential) return;
  const { host, credential, secretKey } = options.adopt;
  const { group, name } = readCredential(credential, { ...options, secretKey });
  if (name !== host) return;
  const former = await environment.openFormerStore(group, name, signal);
  try {
    try {
      stateOf(await former.load(), `${group}/${name}`);
    } catch (error) {
      if (!messageOf(error).startsWith("the state is damaged")) throw error;
    }
    await empty(former);
  } finally {
    await former.close();
  }
}

function empty(former: ErasableStore): Promise<void> {
  return replaceAll(former, headerOf(new Map(), ADOPTER).set(EMPTIED, encode(true)));
}

/** Return the former store's records as a state of `owner`, also after step 1. Throws if they are not one. */
function stateOf(records: Records, owner: string): Records {
  const stored = records.get("owner");
  if (stored && equal(stored, encode(ADOPTER))) records.set("owner", encode(owner));
  return new Map([...records, ...headerOf(records, owner)]);
}

/** Return the records of format and owner that a state lacks. Throws if it has another owner or a later format. */
export function headerOf(records: Records, owner: string): Records {
  return new State(new Map(records), owner).takeChanges() as Records;
}
