/** Perform the calls of all tabs on an open agent, and keep it attached for as long as it is needed. */

import type { Agent } from "../agent/agent.js";
import type { Receipt } from "../agent/receipts.js";
import { within } from "../agent/time-limits.js";
import type { Timers } from "../agent/timers.js";
import type { Unsent } from "../agent/unsent.js";
import { CALL_KEYS_MAX } from "../core/outcomes.js";
import { RoamcastError } from "../errors.js";
import type { Account } from "./account.js";
import type { Call, SendRequest } from "./protocol.js";
import { type ClientReceipt, receiptSnapshot, unrecorded } from "./snapshots.js";

/** Seconds for which an app in the background stays attached to send its outbox. */
const BACKGROUND_FLUSH_TIMEOUT = 3;

export class Operations {
  /** The tasks that need the link even in the background. */
  private holds = 0;
  private isClosing = false;

  constructor(
    private readonly agent: Agent,
    private readonly unsent: Unsent,
    private readonly account: Account,
    private readonly timers: Timers,
    private isBackground: boolean,
  ) {}

  setBackground(isBackground: boolean): void {
    if (isBackground === this.isBackground) return;
    this.isBackground = isBackground;
    this.flushInBackground();
  }

  /** Send the outbox and, if asked, end the membership. Give up when `signal` aborts or no station is reachable. */
  async finish(leave: boolean, signal: AbortSignal): Promise<void> {
    const { agent } = this;
    this.isClosing = true;
    if (signal.aborted || !(leave || agent.status.outbox)) return;
    this.attach();
    const isHopeless = () => agent.status.state === "paused" || agent.status.state === "ended";
    await agent.waitFor(() => !agent.status.outbox || isHopeless(), { signal });
    if (leave) await Promise.race([agent.leave({ signal }), agent.waitFor(isHopeless, { signal })]);
  }

  /** The agent gets a send before this returns, which keeps the order of the calls. */
  async perform(call: Call, signal: AbortSignal): Promise<unknown> {
    const { agent } = this;
    const { request } = call;
    switch (request.type) {
      case "send":
        return this.send(call, request);
      case "sync":
        // A catch-up ends a pause by itself, and keeps the handshakes that a slow link needs.
        return this.attached(
          () => this.completed(agent.catchUp({ timeout: request.timeout, signal })),
          () => agent.resume(),
        );
      case "flush":
        return this.attached(() => this.completed(agent.flush({ signal })));
      case "subscriptions":
        return this.attached(() => agent.subscriptions({ signal }));
      case "receipt":
      case "settled": {
        // The user may have had a host of another name before.
        if (request.key[0] !== agent.name) return { ...unrecorded("unknown", "another host's"), key: request.key };
        const receipt = agent.receipt(request.key);
        if (request.type === "settled")
          await this.completed(agent.waitFor(() => receipt.state !== "pending", { signal }));
        return receiptSnapshot(receipt);
      }
      case "receipts":
        return agent.receipts().map(receiptSnapshot);
      case "unsent":
        return this.unsent.list();
      case "dismiss":
        return this.unsent.dismiss(request.key);
      case "move":
        return this.attached(async () => agent.move(request.station));
      case "expectMessages":
        return agent.expectMessages(request.seconds);
      case "rejoin":
        return this.attached(() => agent.rejoin());
      default:
        throw new RoamcastError("platform", "another tab runs an older release, which lacks this call; reload it");
    }
  }

  private async send(call: Call, request: SendRequest): Promise<ClientReceipt | ClientReceipt[]> {
    const { id, triedAt } = call;
    const { method, values } = request;
    const options = { ...request.options, callKey: id };
    const waited = Math.max(0, Date.now() - request.time) / 1000;
    if (typeof options.ttl === "number" && options.ttl > 0) options.ttl = Math.max(1e-6, options.ttl - waited);
    if (typeof options.deadline === "number" && options.deadline > 0) {
      if (triedAt !== undefined) return unrecorded("unknown", "the agent stopped while it had the message");
      options.deadline -= waited;
      if (options.deadline <= 0) return unrecorded("dropped", "expired");
    } else if (triedAt !== undefined && this.account.savedSends - triedAt > CALL_KEYS_MAX && !options.idempotencyKey) {
      // The caller was frozen for so long that the agent may have forgotten the call's key.
      const receipt = unrecorded("unknown", "the tab was frozen before it learned whether the message was queued");
      return method.endsWith("Many") ? (values[values.length - 1] as unknown[]).map(() => receipt) : receipt;
    } else if (triedAt !== undefined && this.isOvertaken(call, options.idempotencyKey)) {
      throw new RoamcastError(
        "outbox-full",
        "the message was not queued, probably for lack of room, and this tab's later ones have been; send it again",
      );
    } else {
      this.account.sends++;
    }
    const result: Receipt | Receipt[] = await Reflect.apply(this.agent[method], this.agent, [...values, options]);
    if (this.isBackground && this.agent.status.outbox) this.flushInBackground();
    return Array.isArray(result) ? result.map(receiptSnapshot) : receiptSnapshot(result);
  }

  /** Return whether the tab has missed the rejection of this send, and a repetition would put it behind later ones. */
  private isOvertaken({ id, newest = 0 }: Call, idempotencyKey: string | undefined): boolean {
    if (this.agent.hasQueued({ callKey: id, idempotencyKey })) return false;
    const [tab, number] = id.split(".");
    for (let later = Number(number) + 1; later <= newest; later++) {
      if (this.agent.hasQueued({ callKey: `${tab}.${later}` })) return true;
    }
    return false;
  }

  /** Throw if a wait has ended only because this agent is closing. The owner then repeats it with the next one. */
  private async completed(wait: Promise<boolean>): Promise<boolean> {
    const isComplete = await wait;
    if (!isComplete && this.agent.status.state === "off") throw new RoamcastError("closed", "the agent is closed");
    return isComplete;
  }

  private flushInBackground(): void {
    const flush = (signal: AbortSignal) => this.agent.waitFor(() => !this.agent.status.outbox, { signal });
    this.attached(() => within(this.timers, BACKGROUND_FLUSH_TIMEOUT, flush)).catch(() => {}); // the agent has stopped
  }

  private async attached<T>(work: () => Promise<T>, attach = () => this.attach()): Promise<T> {
    this.holds++;
    try {
      if (!this.isClosing) attach();
      return await work();
    } finally {
      if (!--this.holds && this.isBackground && !this.isClosing) await this.agent.suspend();
    }
  }

  private attach(): void {
    if (this.agent.status.state === "paused") this.agent.networkChanged();
    else this.agent.resume();
  }
}
