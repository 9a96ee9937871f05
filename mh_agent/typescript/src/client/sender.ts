/**
 * Send the outbox of a user who has signed out, and then erase the key.
 *
 * Nobody reads this agent's events, so it keeps and acknowledges none. It runs under the user's lock, in one tab at a
 * time, and gives way to any client of that user, which is either a new sign-in or another sign-out.
 */

import type { Agent } from "../agent/agent.js";
import { pause, retryDelay, within } from "../agent/time-limits.js";
import { Timer } from "../agent/timers.js";
import { abortable, Listeners, throwIfAborted, until } from "../agent/waiting.js";
import { messageOf, RoamcastError } from "../errors.js";
import { Account, isDamaged } from "./account.js";
import { PING_MS, PINGS_MAX } from "./election.js";
import type { Activity, Channel, ErasableStore, Setup } from "./environment.js";
import type { TabMessage } from "./protocol.js";
import { type AskBackend, type Revocation, revocationOf } from "./revocation.js";
import { isSame, type OutboxStatus } from "./snapshots.js";

/** Seconds for which a host whose outbox is empty tries to leave. */
const LEAVE_TIMEOUT = 5;
/** The user's token is erased, so a sender cannot renew. */
const LAPSED =
  "the login has lapsed; the messages stay on this device until their user signs in again or discards them";

interface Hooks {
  checkRevoked?: AskBackend | undefined;
  /** Called before the key is erased. It returns false if the user has signed in again, and so keeps the host. */
  release?(): Promise<boolean>;
}

export class Sender {
  readonly changes = new Listeners<void>();
  /** True once the key is erased. False if the user has signed in again, or after `stop`. It never rejects. */
  readonly done: Promise<boolean>;
  private readonly stopping = new AbortController();
  /** Withdraws the request for the lock, or gives it up. */
  private attempt = new AbortController();
  private activity: Activity = "visible";
  private channel: Channel | undefined;
  private agent: Agent | null = null;
  private hasLock = false;
  private unanswered = 0;
  private readonly pings: Timer;

  constructor(
    private readonly setup: Setup,
    public status: OutboxStatus,
    private readonly hooks: Hooks = {},
  ) {
    this.pings = new Timer(setup.timers);
    const reconnect = () => this.agent?.networkChanged();
    const onActivity = (activity: Activity) => {
      const before = this.activity;
      this.activity = activity;
      if (activity === "frozen") this.leave();
      else if (before === "background") reconnect();
      this.changes.emit();
    };
    const unwatch = setup.environment.watch?.(onActivity, reconnect);
    this.done = this.run()
      .catch(() => false)
      .finally(() => {
        this.leave();
        unwatch?.();
      });
  }

  stop(): void {
    this.stopping.abort();
    this.leave();
  }

  /** Wait until the sender has finished, has found no station, or `seconds` have passed. */
  async settled(seconds: number): Promise<void> {
    const hasFailed = (signal: AbortSignal) => until(this.changes, () => this.status.problem ?? undefined, signal);
    await within(this.setup.timers, seconds, (signal) => Promise.race([this.done, hasFailed(signal)]));
  }

  private async run(): Promise<boolean> {
    const { environment, timers } = this.setup;
    for (let failures = 0; ;) {
      await until(this.changes, () => this.activity !== "frozen" || undefined, this.stopping.signal);
      throwIfAborted(this.stopping.signal);
      const attempt = new AbortController();
      const { signal } = attempt;
      const lock = this.unanswered > PINGS_MAX ? { steal: true as const } : { signal, onWanted: () => attempt.abort() };
      this.attempt = attempt;
      this.unanswered = 0;
      this.channel ??= environment.openChannel?.((message) => this.receive(message));
      if (this.channel) this.schedulePing();
      let isEnded = false;
      const work = async () => {
        isEnded = await this.own(signal);
      };
      try {
        // The browser's store is fenced, so there the lock can go at once, before a freeze.
        await abortable(
          environment.withLock(lock, () => (this.channel ? abortable(work(), signal) : work())),
          signal,
        );
        return isEnded;
      } catch (error) {
        const problemCode = error instanceof RoamcastError ? error.code : "platform";
        const isInterrupted = signal.aborted || (error as Error | null)?.name === "AbortError";
        // The agent's own status has the better code for its end.
        if (!isInterrupted && problemCode !== "ended") this.report({ problem: messageOf(error), problemCode });
        failures = isInterrupted ? 0 : failures + 1;
      } finally {
        this.hasLock = false;
        attempt.abort();
      }
      await pause(timers, retryDelay(failures + 1), this.stopping.signal);
    }
  }

  private async own(lost: AbortSignal): Promise<boolean> {
    throwIfAborted(lost);
    this.hasLock = true;
    const store = await this.setup.environment.openStore(lost);
    try {
      const sending = await this.accountIn(store);
      if (sending.profile.isSignedIn || (sending.profile.identity && !sending.isDeparting)) return false;
      const revocation = sending.isDeparting ? await this.send(sending, lost) : null;
      throwIfAborted(lost);
      if ((await this.hooks.release?.()) === false) return false;
      const account = await this.accountIn(store);
      if (account.isDeparting) await account.endHost(revocation);
      else await account.finishErasure();
      const problem = account.profile.endReason ?? null;
      this.report({ ...account.counts, problem, problemCode: problem === null ? null : "revoked" });
      return true;
    } finally {
      await store.close().catch(() => {}); // everything is durable, or the work has the better error
    }
  }

  private async accountIn(store: ErasableStore): Promise<Account> {
    return new Account(this.setup, store, await store.load());
  }

  /** Return null once a station has confirmed the whole outbox, or the reason why none ever will. */
  private async send(account: Account, signal: AbortSignal): Promise<Revocation | null> {
    const { timers } = this.setup;
    await account.finishErasure();
    this.report(account.counts);
    let agent: Agent;
    try {
      agent = await account.openAgent(account.agentStore(), false);
    } catch (error) {
      if (isDamaged(error)) return { reason: messageOf(error) };
      throw error;
    }
    this.agent = agent;
    try {
      const unsent = agent.keepUnsent();
      const count = async () => {
        const listed = await unsent.list();
        if (agent !== this.agent || agent.status.ended) return;
        const pending = listed.filter(({ state }) => state === "pending").length;
        this.report({ pending, failed: listed.length - pending });
      };
      unsent.changes.add(() => void count().catch(() => {})); // the agent has stopped
      const follow = ({ state, problem, ended, keyRefused, lapsed } = agent.status) => {
        if (agent !== this.agent || state === "off" || state === "attaching") return;
        if (lapsed && !keyRefused && !ended) return this.report({ problem: LAPSED, problemCode: "lapsed" });
        this.report({ problem, problemCode: keyRefused ? "key-refused" : (ended ?? (problem ? "link" : null)) });
      };
      agent.onStatus(follow);
      if (agent.status.ended) follow(); // a host that was replaced has ended before its agent opens
      const sent = agent.waitFor(() => !agent.status.outbox, { signal }).then((isSent) => isSent && null);
      const result = await Promise.race([sent, revocationOf(agent, this.hooks.checkRevoked, timers, signal)]);
      if (result === false) throw new RoamcastError("state-write", String(agent.status.problem));
      if (!result && account.profile.departure?.leave)
        await within(timers, LEAVE_TIMEOUT, (over) => agent.leave({ signal: over }), signal).catch(() => {});
      return result;
    } finally {
      this.agent = null;
      await agent.close({ timeout: 0 }).catch(() => {});
      await account.idle;
    }
  }

  private report(changes: Partial<OutboxStatus>): void {
    const status = { ...this.status, ...changes };
    if (isSame(status, this.status)) return;
    this.status = status;
    if (this.hasLock) this.channel?.post({ type: "outbox", status });
    this.changes.emit();
  }

  private receive(message: TabMessage): void {
    if (message.type === "hello") {
      if (!message.isSender) this.attempt.abort();
      else if (this.hasLock) this.channel?.post({ type: "outbox", status: this.status });
    } else if (message.type === "outbox" || message.type === "announcement") {
      this.unanswered = 0;
      if (message.type === "outbox" && !this.hasLock) this.report(message.status);
    }
  }

  /** As in `Election`, a visible tab takes the lock from one that has stopped without an event. */
  private schedulePing(): void {
    this.pings.set(PING_MS, () => {
      this.schedulePing();
      if (this.hasLock || this.activity !== "visible") this.unanswered = 0;
      else if (++this.unanswered > PINGS_MAX) this.attempt.abort();
      else this.channel?.post({ type: "hello", isSender: true });
    });
  }

  private leave(): void {
    this.attempt.abort();
    this.pings.clear();
    this.channel?.close();
    this.channel = undefined;
  }
}
