/**
 * One user's key, credential and latest sign-out. They share a store with the agent's state, so that all are erased in
 * one transaction, and a browser cannot evict one without the others.
 */

import type { Agent } from "../agent/agent.js";
import type { CredentialSource } from "../agent/backend.js";
import { generateKeys, hasPass } from "../agent/credential.js";
import { openAgent } from "../agent/open.js";
import { type Store, secureRandomBytes } from "../agent/platform.js";
import { countUnsent } from "../agent/unsent.js";
import { type Changes, damaged, type Records } from "../core/state.js";
import { RoamcastError } from "../errors.js";
import { decodeText, encodeText } from "../wire/bytes.js";
import type { ErasableStore, Setup } from "./environment.js";
import type { SignOut, SignOutIntent } from "./protocol.js";
import type { Revocation } from "./revocation.js";
import { asFailures, countPending, forSending } from "./unsent-records.js";

/** The names of the client's records, whose values are JSON. They are a stored format. */
const PROFILE = "client";
const SENDS = "client-sends";
const FORMAT = 2;

export interface Identity {
  device: string;
  publicKey: string;
  /** Absent if the keystore has it. */
  secretKey?: string | undefined;
  /** Absent until the backend has answered. */
  credential?: string | undefined;
}

interface Profile {
  format: number;
  identity: Identity | null;
  /** It outlasts an erasure, because a tab that was frozen at the time must still learn of it. */
  signOut: SignOut;
  /** Set from the start of a sign-out to its end. */
  intent?: SignOutIntent | undefined;
  isSignedIn: boolean;
  /** Set by a sign-out that has kept the key for the outbox, and until a later sign-in has had a session. */
  departure?: { leave: boolean; hasLogin: boolean; isRemedy?: boolean | undefined } | undefined;
  /** The id of the latest login under which the host has had a session, if that login has inherited it. */
  heir?: string | undefined;
  /** Set from the backend's refusal of a renewal until the next renewal. */
  signInRequired?: boolean | undefined;
  /** Set by the first attempt to renew, because a host can lapse before it has had any pass. */
  isRenewing?: boolean | undefined;
  /** Why the former host could not send its outbox. */
  endReason?: string | undefined;
  /** Whether the store from which the state was adopted may still hold a copy. */
  isAdopting: boolean;
}

const NEW: Profile = {
  format: 1,
  identity: null,
  signOut: { serial: 0, isErased: false },
  isSignedIn: false,
  isAdopting: false,
};

export class Account {
  profile: Profile;
  /** The number of sending calls so far, and how many of them the store has counted. */
  sends: number;
  savedSends: number;
  /** Resolves when the writes so far have ended. A sign-out writes beside the agent, and a store takes one at a time. */
  idle: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly setup: Setup,
    private readonly store: ErasableStore,
    private readonly records: Records,
  ) {
    this.profile = takeRecord(records, PROFILE) ?? NEW;
    this.sends = this.savedSends = takeRecord(records, SENDS) ?? 0;
    if (this.profile.format > FORMAT)
      throw new RoamcastError("state", "the client's state is from a later release; upgrade this package");
  }

  /** Whether the user has signed out, and the key is kept only to send the outbox. */
  get isDeparting(): boolean {
    return !!this.profile.departure && !this.profile.isSignedIn;
  }

  /** The numbers of unsent messages. The agent must not have had this account's records. */
  get counts(): { pending: number; failed: number } {
    const pending = countPending(this.records);
    return { pending, failed: asFailures(this.records, "").size - pending };
  }

  /** Save changes of the profile, together with records of the agent. */
  async update(changes: Partial<Profile>, state: Records = new Map()): Promise<void> {
    await this.inTurn(async () => {
      const profile = { ...this.profile, ...changes };
      // In format 1, an intent to erase includes the outbox.
      profile.format = profile.intent?.erase ? FORMAT : 1;
      await this.store.commit(new Map(state).set(PROFILE, recordOf(profile)));
      this.profile = profile;
    });
    for (const [name, value] of state) this.records.set(name, value);
  }

  /** Return an identity for `update`. If there is a keystore, the secret key goes there. */
  async newIdentity(device: string | null, keys = generateKeys(this.setup.options)): Promise<Identity> {
    const { keystore } = this.setup.environment;
    await keystore?.set(keys.secretKey);
    return { ...keys, device: device ?? this.setup.randomId(), secretKey: keystore ? undefined : keys.secretKey };
  }

  async secretKey(): Promise<string> {
    const key = this.profile.identity?.secretKey ?? (await this.setup.environment.keystore?.get());
    if (key) return key;
    throw new RoamcastError(
      "bad-credential",
      "the keystore lacks this state's key, as after a restore on another device; sign out, and sign in again",
    );
  }

  /** Open the agent of an enrolled account. `renewal` returns its option `renew`. */
  async openAgent(state: Store, suspended: boolean, renewal?: (secretKey: string) => CredentialSource): Promise<Agent> {
    const { relays, pingIdle, settings, randomBytes, timers, crypto } = this.setup.options;
    const { openSocket } = this.setup.environment;
    const { identity, signInRequired } = this.profile;
    const secretKey = await this.secretKey();
    const renew = renewal?.(secretKey);
    return openAgent(
      identity?.credential as string,
      { openStore: async () => state, openSocket, randomBytes: secureRandomBytes },
      { relays, pingIdle, settings, randomBytes, timers, crypto, suspended, secretKey, renew, signInRequired },
    );
  }

  /** Record a sign-out at `time`. The agent must not have had this account's records. */
  async signOut({ erase: isErased, discard, leave, reference, isRemedy }: SignOutIntent, time: number): Promise<void> {
    const { profile, records } = this;
    const { signOut: before, isSignedIn, identity } = profile;
    // The clock keeps the serial rising even if the browser has cleared the store since the last sign-out.
    const signOut = { serial: Math.max(time, before.serial + 1), isErased, reference };
    if (!isErased) {
      const expires = profile.isRenewing || (!!identity?.credential && hasPass(identity.credential)) || undefined;
      return this.update({ signOut: { ...signOut, expires }, isSignedIn: false, intent: undefined });
    }
    // A call that only repeats the last sign-out reports what that one has discarded.
    const discarded = (discard && countUnsent(records)) || (isSignedIn ? 0 : (before.discarded ?? 0));
    if (discard) return this.replace({ ...NEW, signOut: { ...signOut, discarded } }, new Map());
    const ended = { ...NEW, signOut: { ...signOut, discarded, ...this.counts } };
    if (!ended.signOut.pending) return this.replace(ended, asFailures(records, ""));
    const departure = {
      leave: leave || (this.isDeparting && !!profile.departure?.leave),
      hasLogin: !!this.setup.options.checkLogin,
      isRemedy: isRemedy || (this.isDeparting && profile.departure?.isRemedy),
    };
    await this.replace({ ...ended, identity, departure }, forSending(records));
  }

  /** Erase the key and the state, but keep the failed messages. The agent must not have had this account's records. */
  async endHost(revocation: Revocation | null): Promise<void> {
    const { signOut, isSignedIn } = this.profile;
    const failures = revocation?.discard ? new Map() : asFailures(this.records, revocation?.reason ?? "");
    await this.replace({ ...NEW, signOut, isSignedIn, endReason: revocation?.reason }, failures);
  }

  /** Repeat the steps that follow an erasure's transaction, because they may have failed or been cut short. */
  async finishErasure(): Promise<void> {
    const { isSignedIn, identity, signOut } = this.profile;
    if (isSignedIn || !signOut.isErased) return;
    await this.store.compact?.();
    if (!identity) await this.setup.environment.keystore?.delete();
  }

  /** Return the agent's view of the store, which stays open when the agent closes. */
  agentStore(): Store {
    return {
      load: async () => this.records,
      commit: (changes) => this.inTurn(() => this.commitState(changes)),
      close: async () => {},
      onLost: (stop) => this.store.onLost?.(stop),
    };
  }

  private async replace(profile: Profile, kept: Records): Promise<void> {
    await replaceAll(this.store, new Map(kept).set(PROFILE, recordOf(profile)));
    this.profile = profile;
    this.records.clear();
    for (const [name, value] of kept) this.records.set(name, value);
    if (!profile.identity) await this.setup.environment.keystore?.delete();
  }

  private async commitState(changes: Changes): Promise<void> {
    const { sends } = this;
    await this.store.commit(sends === this.savedSends ? changes : new Map(changes).set(SENDS, recordOf(sends)));
    this.savedSends = sends;
  }

  private inTurn(write: () => Promise<void>): Promise<void> {
    const written = this.idle.then(write);
    this.idle = written.catch(() => {});
    return written;
  }
}

export function isDamaged(error: unknown): boolean {
  return error instanceof RoamcastError && error.code === "state";
}

/** This includes a missing key, which a keystore that is locked may yet return. */
export function isUnreadable(error: unknown): boolean {
  return isDamaged(error) || (error instanceof RoamcastError && error.code === "bad-credential");
}

/** Replace everything in a store, even if it is damaged. */
export async function replaceAll(store: ErasableStore, records: Records): Promise<void> {
  const former = await store.load().catch((error) => (isUnreadable(error) ? [] : Promise.reject(error)));
  const deletions = [...former].map(([name]) => [name, null] as const);
  await store.commit(new Map<string, Uint8Array | null>([...deletions, ...records]));
  await store.compact?.();
}

function recordOf(value: unknown): Uint8Array {
  return encodeText(JSON.stringify(value));
}

function takeRecord<T>(records: Records, name: string): T | undefined {
  const value = records.get(name);
  records.delete(name);
  try {
    return value && JSON.parse(decodeText(value));
  } catch {
    throw damaged(`its record ${name} cannot be read`);
  }
}
