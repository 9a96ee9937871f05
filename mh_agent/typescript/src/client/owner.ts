/** One term of ownership: answer the calls of all tabs, and tell them what happens. */

import { RoamcastError } from "../errors.js";
import {
  type Announcement,
  type Answer,
  type Call,
  type FromOwner,
  outranks,
  packError,
  type TabMessage,
} from "./protocol.js";
import { isSame } from "./snapshots.js";
import { type OwningTab, Supervisor } from "./supervisor.js";

/** A call is rejected when the agent has failed, or failed to open, this many times while the call waited. */
const FAILURES_MAX = 2;

interface OpenCall extends Call {
  failures: number;
  cancelled: AbortController;
}

export class Owner {
  readonly term: string;
  readonly supervisor: Supervisor;
  /** The unanswered calls, in order. Each new agent gets them again. */
  private readonly calls = new Map<string, OpenCall>();
  private readonly signOuts = new Set<string>();
  private announced: Announcement | null = null;

  constructor(
    private readonly tab: OwningTab,
    lost: AbortSignal,
    private readonly post: (message: FromOwner) => void,
  ) {
    this.term = tab.setup.randomId();
    this.supervisor = new Supervisor(tab, lost, {
      post,
      changed: () => this.announce(),
      opened: () => {
        for (const call of [...this.calls.values()]) void this.perform(call);
        this.refresh();
      },
      failed: (error) => this.failed(error),
    });
  }

  /** Resolves when the lock can be released. The tabs repeat their unanswered calls to the next owner. */
  async run(): Promise<void> {
    await this.supervisor.run();
    if (!this.supervisor.intent) return;
    const outcome = await this.supervisor.completeSignOut().then(
      (value) => ({ value }),
      (error) => ({ error: packError(error) }),
    );
    for (const id of this.signOuts) this.answer({ id, ...outcome });
    this.announce();
  }

  /** Follow a change of the tab's activity or handlers. */
  refresh(): void {
    this.supervisor.running?.operations.setBackground(this.tab.activity === "background");
    this.announce();
  }

  receive(message: TabMessage): void {
    switch (message.type) {
      case "hello":
        this.announced = null;
        this.announce();
        break;
      case "network":
        this.supervisor.retry();
        this.supervisor.running?.agent.networkChanged();
        break;
      case "renew":
        if (this.supervisor.status.signInRequired) this.supervisor.retry();
        this.supervisor.running?.agent.retryRenewal();
        break;
      case "claim":
        if (this.announced && outranks(message, this.announced)) this.supervisor.stop();
        break;
      case "call":
        if (message.term === this.term) this.accept(message.call);
        break;
      case "cancel":
        this.calls.get(message.id)?.cancelled.abort();
        this.calls.delete(message.id);
        break;
    }
  }

  private accept(call: Call): void {
    if (call.request.type === "signOut") {
      this.signOuts.add(call.id);
      this.supervisor.beginSignOut(call.request);
    } else if (!this.calls.has(call.id)) {
      const open = { ...call, failures: 0, cancelled: new AbortController() };
      this.calls.set(call.id, open);
      this.supervisor.retry();
      void this.perform(open);
    }
  }

  private async perform(call: OpenCall): Promise<void> {
    const { running, account } = this.supervisor;
    if (!running || !account) return;
    // The announcement of that sign-out ends the caller, so it needs no answer.
    if (call.serial !== undefined && call.serial < account.profile.signOut.serial)
      return void this.calls.delete(call.id);
    const result = running.operations.perform({ ...call }, call.cancelled.signal);
    call.triedAt ??= account.savedSends;
    try {
      this.answer({ id: call.id, value: await result });
    } catch (error) {
      const isInterrupted = error instanceof RoamcastError && ["state-write", "closed"].includes(error.code);
      if (!isInterrupted) this.answer({ id: call.id, error: packError(error) });
    }
  }

  private failed(error: RoamcastError): void {
    // A tab that misses a rejection repeats the send, so the sends behind it must not go ahead.
    let hasRejectedSend = false;
    for (const call of [...this.calls.values()]) {
      const isSend = call.request.type === "send";
      if (++call.failures < FAILURES_MAX && !(isSend && hasRejectedSend)) continue;
      hasRejectedSend ||= isSend;
      const mayBeQueued = isSend && call.triedAt !== undefined && error.code !== "enrolment";
      this.answer({ id: call.id, error: { ...packError(error), code: mayBeQueued ? "state-write" : error.code } });
    }
    if (this.calls.size) this.supervisor.retry();
    this.announce();
  }

  private answer(answer: Omit<Answer, "type">): void {
    this.calls.delete(answer.id);
    this.post({ type: "answer", ...answer });
  }

  private announce(): void {
    const { status, running, account } = this.supervisor;
    const announcement: Announcement = {
      type: "announcement",
      term: this.term,
      status,
      isVisible: this.tab.activity === "visible",
      run: running && `${running.id}/${running.agent.status.incarnation}`,
      account: account && {
        device: account.profile.identity?.device ?? null,
        signOut: account.profile.signOut,
        sends: account.savedSends,
      },
    };
    if (isSame(announcement, this.announced)) return;
    this.announced = announcement;
    this.post(announcement);
  }
}
