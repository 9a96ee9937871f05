/**
 * Move a state that `open` has made into a client's store. After a crash, the next run continues.
 *
 * 1. The former store gets another owner, so that `open` refuses it. Two copies of a state would replace each other.
 * 2. The client's store gets the records, the key and the credential in one transaction.
 * 3. The former store is emptied, apart from its new owner.
 */

import { readCredential } from "../agent/credential.js";
import { type Records, State } from "../core/state.js";
import { equal } from "../wire/bytes.js";
import { encode } from "../wire/cbor.js";
import { encodeKey } from "../wire/z85.js";
import { type Account, replaceAll } from "./account.js";
import type { Setup } from "./environment.js";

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
      const owner = `${group}/${name}`;
      const stored = records.get("owner");
      if (stored && equal(stored, encode(ADOPTER))) records.set("owner", encode(owner));
      const state = new Map([...records, ...headerOf(records, owner)]);
      await former.commit(headerOf(new Map(), ADOPTER));
      const pair = { publicKey: encodeKey(keys.publicKey), secretKey: encodeKey(keys.secretKey) };
      const adopted = { ...(await account.newIdentity(null, pair)), credential };
      await account.update({ identity: adopted, isAdopting: true }, state);
    }
    await replaceAll(former, headerOf(new Map(), ADOPTER).set(EMPTIED, encode(true)));
    await account.update({ isAdopting: false });
  } finally {
    await former.close();
  }
}

/** Return the records of format and owner that a state lacks. Throws if it has another owner or a later format. */
function headerOf(records: Records, owner: string): Records {
  return new State(new Map(records), owner).takeChanges() as Records;
}
