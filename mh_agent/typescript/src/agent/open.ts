/** Assemble an agent from a credential and a platform. */

import { Context } from "../core/context.js";
import { Core } from "../core/core.js";
import { DEFAULT_SETTINGS, type Settings } from "../core/settings.js";
import { State } from "../core/state.js";
import { messageOf, RoamcastError } from "../errors.js";
import { readBigEndian } from "../wire/bytes.js";
import { encodeKey } from "../wire/z85.js";
import { Agent } from "./agent.js";
import type { CredentialSource } from "./backend.js";
import { durationOf } from "./content.js";
import { readCredential } from "./credential.js";
import { DeviceClock } from "./device-clock.js";
import { Dialer } from "./dialer.js";
import { Driver } from "./driver.js";
import { Links } from "./links.js";
import { openings } from "./open-queue.js";
import { type Platform, type ServiceOptions, type Store, servicesOf } from "./platform.js";
import type { Receipt } from "./receipts.js";
import type { Status } from "./status.js";
import { throwIfAborted, type WaitOptions } from "./waiting.js";

export interface AgentOptions extends WaitOptions, ServiceOptions {
  /** URLs such as `wss://example.org/roamcast`. They replace those in the credential. */
  relays?: readonly string[] | undefined;
  /** The key from `generateKeys`, for a credential that was issued for its public key. It is never stored. */
  secretKey?: string | undefined;
  /**
   * Fetch a new credential for the same host and key. With this, the agent renews a login that expires by itself.
   *
   * It is called at half of the pass's lifetime and when a station refuses the pass, but never while the agent is
   * suspended. After an error or 30 s, it is called again. Throw `SignInRequired` if the user must sign in again.
   */
  renew?: CredentialSource | undefined;
  /** @internal Whether the backend has refused the last renewal of an earlier run. */
  signInRequired?: boolean | undefined;
  /** Has no effect, because only `ack` acknowledges an event. */
  acknowledge?: "manual" | undefined;
  /** Open the state without using the network, until `resume` or `drain`. */
  suspended?: boolean | undefined;
  /** Seconds between pings on an idle connection; 240 by default. */
  pingIdle?: number | undefined;
  settings?: Partial<Settings> | undefined;
  onStatus?: ((status: Status) => void) | undefined;
  onReceipt?: ((receipt: Receipt) => void) | undefined;
}

/** Open an agent on any platform. This does not wait for the network. An aborted call releases the state. */
export async function openAgent(
  credentialText: string,
  platform: Platform,
  options: AgentOptions = {},
): Promise<Agent> {
  const services = servicesOf(options, (size) => platform.randomBytes(size));
  const credential = readCredential(credentialText, options, services.primitives);
  const { group, name, stations, last, keys, login } = credential;
  const publicKey = encodeKey(keys.publicKey);
  const settings = settingsOf(options);
  const { acknowledge = "manual", signal } = options;
  if (acknowledge !== "manual")
    throw new RangeError(
      "the agent acknowledges nothing by itself; remove the option acknowledge, and call ack() on each event",
    );
  if (options.renew !== undefined && typeof options.renew !== "function")
    throw new TypeError("the option renew must be a function that fetches a credential from your backend");
  const random32 = () => readBigEndian(services.randomBytes(4));
  random32(); // an existing state would need no random bytes until its first connection
  throwIfAborted(signal);

  async function load(): Promise<Driver> {
    let store: Store | undefined;
    try {
      store = await platform.openStore(group, name);
      throwIfAborted(signal);
      const state = new State(await store.load(), `${group}/${name}`);
      throwIfAborted(signal);
      const clock = new DeviceClock();
      const context = new Context(name, settings, state, random32, clock.read());
      const core = new Core(context, { stations, last, publicKey, login });
      const links = new Links(new Dialer(platform, services, keys), credential.relays);
      return new Driver(core, clock, store, links, services.timers, { group, name, publicKey });
    } catch (error) {
      await store?.close().catch(() => {});
      throwIfAborted(signal);
      if (error instanceof RoamcastError) throw error;
      throw new RoamcastError("state", `the state cannot be opened: ${messageOf(error)}`, { cause: error });
    }
  }

  const opening = load().then((driver) => start(driver, options));
  openings.add(name, opening);
  const agent = await opening;
  if (signal?.aborted) await discard(agent);
  throwIfAborted(signal);
  return agent;
}

async function start(driver: Driver, options: AgentOptions): Promise<Agent> {
  const agent = new Agent(driver);
  if (options.onStatus) agent.onStatus(options.onStatus);
  if (options.onReceipt) agent.onReceipt(options.onReceipt);
  if (options.renew) driver.renewal.start(options.renew, !!options.signInRequired);
  try {
    driver.run((core) => options.suspended || core.resume());
    await driver.durable();
  } catch (error) {
    await discard(agent);
    throw error;
  }
  return agent;
}

function discard(agent: Agent): Promise<void> {
  return agent.close({ timeout: 0 }).catch(() => {});
}

export function settingsOf({ settings = {}, pingIdle = 240 }: AgentOptions): Context["settings"] {
  const given = Object.entries(settings).filter(([, value]) => value !== undefined);
  for (const [name, value] of given) {
    const usual = DEFAULT_SETTINGS[name as keyof Settings];
    if (usual === undefined) throw new TypeError(`${name} is not one of ${Object.keys(DEFAULT_SETTINGS).join(", ")}`);
    if (typeof value !== typeof usual) throw new TypeError(`the setting ${name} must be a ${typeof usual}`);
    if (name === "idempotencyKeys") {
      if (!Number.isSafeInteger(value) || Number(value) < 0)
        throw new RangeError(`the setting ${name} must be an integer of at least 0`);
    } else if (typeof value === "number" && !(value >= 1)) {
      throw new RangeError(`the setting ${name} must be at least 1`);
    }
  }
  if (pingIdle < 1) throw new RangeError("pingIdle must be at least 1 second");
  return { ...DEFAULT_SETTINGS, ...Object.fromEntries(given), pingIdle: durationOf("pingIdle", pingIdle, 86_400) };
}
