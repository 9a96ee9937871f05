/** What the connections of one agent share: its key, its platform, and the state that outlasts a dial. */

import { DecodeError } from "../errors.js";
import { CurveClient, type KeyPair } from "../wire/curve.js";
import { decodeKey } from "../wire/z85.js";
import { DialQueue } from "./dial-queue.js";
import type { Platform, Services } from "./platform.js";

export class Dialer {
  readonly queues = new Map<string, DialQueue>();
  /** By the station's key, a client whose socket never opened. */
  private readonly unusedClients = new Map<string, CurveClient>();

  constructor(
    readonly platform: Platform,
    readonly services: Services,
    private readonly keys: KeyPair,
  ) {}

  /** Return a client that has received nothing. Throws DecodeError if the key is invalid. */
  takeClient(stationKey: string): CurveClient {
    const unused = this.unusedClients.get(stationKey);
    this.unusedClients.delete(stationKey);
    if (unused) return unused;
    const key = decodeKey(stationKey);
    if (!key) throw new DecodeError("the station's key is invalid");
    return new CurveClient(this.keys, key, this.services.randomBytes, this.services.primitives);
  }

  /**
   * Keep a client that has received nothing, so that an offline device does no cryptography for each dial. Its opening
   * is repeated byte for byte, so no nonce covers two texts, and its transient key still serves at most one session.
   */
  returnClient(stationKey: string, client: CurveClient): void {
    this.unusedClients.get(stationKey)?.destroy();
    this.unusedClients.set(stationKey, client);
  }

  /** Return the queue of the relay's address, or null if the platform has none. */
  queueOf(relay: string): DialQueue | null {
    // Pages and workers have this property, whichever entry point they use. Node and React Native do not.
    if (typeof globalThis.isSecureContext !== "boolean") return null;
    const address = relay.split("/", 3).join("/").toLowerCase();
    const queue = this.queues.get(address) ?? new DialQueue(this.services.timers);
    this.queues.set(address, queue);
    return queue;
  }
}
