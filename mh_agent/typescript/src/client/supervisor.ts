/** Keep an agent open for one term: read the account, adopt or enrol, open, and do so again after any failure. */

import type { Agent } from "../agent/agent.js";
import type { BacklogWatch } from "../agent/backlog-watch.js";
import { retryDelay, stillRunning, within } from "../agent/time-limits.js";
import { Timer } from "../agent/timers.js";
import { abortable, Listeners, throwIfAborted, until } from "../agent/waiting.js";
import { messageOf, RoamcastError, SignInRequired } from "../errors.js";
import { Account, isDamaged, isUnreadable } from "./account.js";
import { adopt, eraseFormer } from "./adoption.js";
import { Delivery } from "./delivery.js";
import { enrol, renewalOf } from "./enrolment.js";
import type { Activity, ErasableStore, Setup } from "./environment.js";
import type { Handlers } from "./handlers.js";
import { Operations } from "./operations.js";
import type { FromOwner, SignOut, SignOutIntent, SignOutRequest } from "./protocol.js";
import { endOfInherited, isUntried, type Revocation } from "./revocation.js";
import { isSame, receiptSnapshot, type SharedStatus, STARTING } from "./snapshots.js";
import { withoutSpentKeys } from "./spent-keys.js";

/** An agent that has run for this many milliseconds ends a series of failures. */
const STABLE_MS = 30_000;
/** Seconds for which a sign-out waits for a state that a tab still uses with `open`. */
const FORMER_STORE_TIMEOUT = 10;
const KEY_PROBLEMS: SharedStatus["problemCode"][] = ["key-refused", "revoked", "gone", "bad-credential"];

/** What an owner needs from its own tab. */
export interface OwningTab {
  readonly setup: Setup;
  readonly handlers: Handlers;
  readonly activity: Activity;
  readonly isSending: boolean;
  readonly isSigningOut: boolean;
  /** The device id that the tab has last heard of. */
  readonly device: string | null;
  /** Return false, and end the client, if the user has signed out since it started or `isAllowed` is false. */
  admit(signOut: SignOut, isAllowed: boolean): boolean;
  /** Survive a sign-out that has erased less than a call of this tab asks for, so that the next owner does the rest. */
  outlast(signOut: SignOut): void;
  /** Return whether the tab may send the outbox for a sign-out that another owner has begun while it was running. */
  continues(intent: SignOutIntent): boolean;
}

interface Reports {
  changed(): void;
  opened(): void;
  failed(error: RoamcastError): void;
  post(message: FromOwner): void;
}

export class Supervisor {
  account: Account | null = null;
  /** Set while an agent takes calls. */
  running: { id: string; agent: Agent; operations: Operations; delivery: Delivery; backlog: BacklogWatch } | null =
    null;
  /** Set once a sign-out has begun. */
  intent: SignOutIntent | null = null;
  /** The account while its store is open. */
  private writable: Account | null = null;
  private failure: RoamcastError | null = null;
  private failures = 0;
  private isEnrolling = false;
  /** True from the backend's refusal of the first enrolment until that succeeds. */
  private isEnrolmentRefused = false;
  private isRetryDue = false;
  private readonly retries = new Listeners<void>();
  private readonly stopping = new AbortController();
  /** Aborts when a stop may wait no longer. */
  private readonly overdue = new AbortController();
  private readonly deadlines: Timer[] = [];
  private finalFlush: { leave: boolean } | null = null;
  /** Set when the host that this sign-in has inherited must be replaced. */
  private revocation: Revocation | null = null;

  /** When `lost` aborts, the lock is gone, and the store stops the agent. */
  constructor(
    private readonly tab: OwningTab,
    private readonly lost: AbortSignal,
    private readonly report: Reports,
  ) {
    lost.addEventListener("abort", () => {
      this.running?.delivery.abandon();
      this.stopping.abort();
      this.overdue.abort();
    });
  }

  get status(): SharedStatus {
    const { running, failure, account, isEnrolmentRefused } = this;
    const signInRequired =
      running?.agent.status.signInRequired ?? (isEnrolmentRefused || !!account?.profile.signInRequired);
    const base = { ...STARTING, saving: !this.tab.handlers.isEmpty, signInRequired };
    if (!running) {
      if (failure) return { ...base, state: "failed", problem: failure.message, problemCode: failure.code };
      return { ...base, state: this.isEnrolling ? "enrolling" : "starting" };
    }
    const { state, name, station, stations, outbox, problem, ended, keyRefused, lapsed } = running.agent.status;
    const catchingUp = running.backlog.isCatchingUp;
    const status = { ...base, state, name, station, stations, outbox, catchingUp, problem, lapsed };
    if (ended || keyRefused) return { ...status, problemCode: ended ?? "key-refused" };
    if (signInRequired || lapsed) return { ...status, problemCode: signInRequired ? "sign-in" : "lapsed" };
    const handlerProblem = this.tab.handlers.isOverdue ? stillRunning("a handler") : running.delivery.problem;
    if (handlerProblem) return { ...status, problem: handlerProblem, problemCode: "handler" };
    return { ...status, problemCode: problem ? "link" : null };
  }

  /** Resolves after `stop`, when the store is closed. */
  async run(): Promise<void> {
    const { signal } = this.stopping;
    while (!signal.aborted) {
      try {
        await this.withStore((store) => this.serve(store).finally(() => this.stopWriting()));
      } catch (error) {
        if (!signal.aborted) await this.pauseAfter(error).catch(() => {});
      }
    }
    this.overdue.abort();
    for (const timer of this.deadlines) timer.clear();
  }

  /** End the pause after a failure. */
  retry(): void {
    this.isRetryDue = true;
    this.retries.emit();
  }

  /** Close the agent once the current event is saved. With `finalFlush`, also send the outbox within its timeout. */
  stop(finalFlush?: { timeout: number; leave: boolean }): void {
    this.stopping.abort();
    if (!finalFlush || this.overdue.signal.aborted) return;
    const timer = new Timer(this.tab.setup.timers);
    timer.set(1000 * finalFlush.timeout, () => this.overdue.abort());
    this.deadlines.push(timer);
    if (!this.finalFlush?.leave) this.finalFlush = finalFlush;
  }

  /** Save the intent, so that any later owner completes the sign-out, and stop. */
  beginSignOut(request: SignOutRequest): void {
    const { discard, leave, timeout, joins, reference } = request;
    const erase = request.erase || !!request.erasesReceived;
    const isRemedy = this.intent ? this.intent.isRemedy : KEY_PROBLEMS.includes(this.status.problemCode);
    const now = Date.now();
    const asked = { since: now, until: now + 1000 * timeout, erase, discard, leave };
    const begun = this.intent ?? asked;
    const until = joins ? begun.until : Math.min(begun.until, asked.until);
    const flags = { erase: erase || begun.erase, discard: discard || begun.discard, leave: leave || begun.leave };
    const intent = { since: begun.since, until, ...flags, isRemedy, reference: reference ?? this.intent?.reference };
    if (isSame(intent, this.intent)) return;
    this.intent = intent;
    this.writable?.update({ intent }).catch(() => {}); // `completeSignOut` reports a store that cannot be written
    this.sendOutbox(intent);
  }

  /** Record the sign-out, after `run` has ended. */
  async completeSignOut(): Promise<SignOut> {
    try {
      // Another call can ask for more erasure while a sign-out is being written.
      const scopeOf = (intent: SignOutIntent | null) => [intent?.erase, !!intent?.discard];
      for (let written: SignOutIntent | null = null; !isSame(scopeOf(written), scopeOf(this.intent));) {
        const intent = this.intent as SignOutIntent;
        this.account = await this.withStore((store) => this.signOut(store, intent, Date.now()));
        written = intent;
      }
    } catch (error) {
      throw asRoamcastError(error);
    }
    return (this.account as Account).profile.signOut;
  }

  private sendOutbox({ until, leave }: SignOutIntent): void {
    const timeout = (until - Date.now()) / 1000;
    this.stop({ timeout: Math.max(0, timeout), leave });
    if (timeout <= 0) this.overdue.abort(); // before a timer could fire, the agent would dial
  }

  private async signOut(store: ErasableStore, intent: SignOutIntent, time: number): Promise<Account> {
    const { setup } = this.tab;
    const { erase } = intent;
    let account = new Account(setup, store, new Map());
    try {
      account = new Account(setup, store, await store.load());
      if (erase) await this.awaitFormer((signal) => adopt(setup, account, signal));
    } catch (error) {
      if (!(erase && isUnreadable(error))) throw error; // erasure is the remedy for a damaged state
      const erased = this.awaitFormer((signal) => eraseFormer(setup, signal));
      await erased.catch((refusal) => isUnreadable(refusal) || Promise.reject(refusal));
    }
    await account.signOut(intent, time);
    return account;
  }

  /** Read the account. If a sign-out was interrupted, complete it, unless this tab may still send its outbox. */
  private async load(store: ErasableStore): Promise<Account> {
    const account = new Account(this.tab.setup, store, await store.load());
    await account.finishErasure();
    const { intent } = account.profile;
    // The sign-out keeps its time, so that it ends the clients that it would have ended, and not those created since.
    return intent && !this.tab.continues(intent) ? this.signOut(store, intent, intent.since) : account;
  }

  private async stopWriting(): Promise<void> {
    const account = this.writable;
    this.writable = null;
    await account?.idle;
  }

  private async awaitFormer(work: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const { setup } = this.tab;
    const finish = (signal: AbortSignal) => work(signal).then(() => true);
    if (!(await within(setup.timers, FORMER_STORE_TIMEOUT, finish, this.lost)))
      throw new RoamcastError("state-in-use", "an agent from open still has the user's state; close its tab");
  }

  private async withStore<T>(work: (store: ErasableStore) => Promise<T>): Promise<T> {
    const store = await this.tab.setup.environment.openStore(this.lost);
    try {
      return await work(store);
    } finally {
      await store.close().catch(() => {}); // everything is durable, or `work` has the better error
    }
  }

  private async serve(store: ErasableStore): Promise<void> {
    const { setup } = this.tab;
    const { signal } = this.stopping;
    const account = await this.load(store);
    const { signOut, isSignedIn, identity, intent } = account.profile;
    const isEnrolled = isSignedIn && !!identity?.credential;
    const isAllowed = isEnrolled || !setup.environment.isServiceWorker || this.tab.isSigningOut;
    throwIfAborted(signal);
    if (!isSignedIn) this.tab.outlast(signOut);
    if (!this.tab.admit(signOut, isAllowed)) return this.stop();
    this.account = this.writable = account;
    if (intent) {
      this.intent = intent;
      this.sendOutbox(intent);
    }
    this.report.changed();
    // A client that was made only to sign out neither enrols nor attaches, unless it has to send or leave first.
    if (!identity?.credential || account.isDeparting) throwIfAborted(signal);
    const login = await setup.options.checkLogin?.();
    if (!signal.aborted) setup.environment.keepStore?.();
    // The backend has been asked to revoke a host that no login has inherited. A key that an earlier login has begun
    // to enrol may belong to that login's host.
    const isReleased = account.isDeparting && account.profile.departure?.hasLogin && login && !login.isHeir;
    if (isReleased || (login?.isHeir && identity && !identity.credential)) this.revocation ??= { reason: "signed out" };
    if (this.revocation) await account.endHost(this.revocation);
    const device = this.revocation ? null : this.tab.device;
    this.revocation = null;
    if (!isSignedIn) await account.update({ isSignedIn: true });
    await adopt(setup, account, signal);
    const isInherited = !!account.profile.identity?.credential && (!!account.profile.departure || !!login?.isHeir);
    if (!account.profile.identity?.credential) await this.enrol(account, device);
    const suspended = this.tab.activity === "background" || signal.aborted;
    const { openChannel } = setup.environment;
    const state = openChannel ? account.agentStore() : withoutSpentKeys(account.agentStore(), () => this.tab.isSending);
    const renewal = (secretKey: string) => renewalOf(setup, account, secretKey);
    const agent = await account.openAgent(state, suspended, renewal).catch((error) => {
      const isLost = isDamaged(error) || (isUnreadable(error) && account.profile.departure?.isRemedy);
      if (!(isInherited && isUntried(account, login) && isLost)) throw error;
      this.revocation = { reason: causeOf(messageOf(error)) };
    });
    if (!agent) return;
    const hostEnded = isInherited ? endOfInherited(agent, account, login, setup.timers, signal) : Promise.resolve(null);
    await this.runAgent(agent, account, suspended, hostEnded);
  }

  private async enrol(account: Account, device: string | null): Promise<void> {
    this.isEnrolling = true;
    this.report.changed();
    try {
      await enrol(this.tab.setup, account, device, this.stopping.signal);
      this.isEnrolmentRefused = false;
    } catch (error) {
      this.isEnrolmentRefused ||= (error as Error | null)?.cause instanceof SignInRequired;
      throw error;
    } finally {
      this.isEnrolling = false;
    }
  }

  private async runAgent(
    agent: Agent,
    account: Account,
    isSuspended: boolean,
    hostEnded: Promise<Revocation | null>,
  ): Promise<void> {
    const { tab, report } = this;
    const [unsent, backlog] = [agent.keepUnsent(), agent.watchBacklog()];
    const operations = new Operations(agent, unsent, account, tab.setup.timers, isSuspended);
    const delivery = new Delivery(agent, unsent, tab.handlers, tab.setup.timers, {
      saved: (event) => report.post({ type: "event", event }),
      changed: report.changed,
    });
    const openedAt = Date.now();
    this.running = { id: tab.setup.randomId(), agent, operations, delivery, backlog };
    this.failure = null;
    agent.onStatus(report.changed);
    backlog.caughtUp.add(report.changed);
    unsent.changes.add(() => report.post({ type: "unsent" }));
    agent.onReceipt((receipt) => report.post({ type: "receipt", receipt: receiptSnapshot(receipt) }));
    const stopped = agent.waitFor(() => false);
    const replaced = hostEnded.catch(() => null).then(async (revocation) => revocation ?? (await stopped));
    try {
      report.opened();
      const end = await abortable(replaced, this.stopping.signal).catch(() => false);
      if (typeof end === "object") {
        this.revocation = end;
        return;
      }
      if (!this.stopping.signal.aborted) {
        if (Date.now() - openedAt > STABLE_MS) this.failures = 0;
        throw new RoamcastError("state-write", causeOf(agent.status.problem));
      }
      // The handler's own calls are still served.
      await abortable(Promise.race([delivery.stop(), stopped]), this.overdue.signal).catch(() => {});
      // An erasure waits for no message. It discards the outbox, or leaves it to a `Sender`.
      if (this.finalFlush && !(this.intent?.erase && agent.status.outbox))
        await operations.finish(this.finalFlush.leave, this.overdue.signal).catch(() => {});
    } finally {
      this.running = null;
      delivery.abandon();
      await agent.close({ timeout: 0 }).catch(() => {});
    }
  }

  private async pauseAfter(error: unknown): Promise<void> {
    this.failure = asRoamcastError(error);
    this.isRetryDue = false;
    this.report.failed(this.failure);
    const retried = (signal: AbortSignal) => until(this.retries, () => this.isRetryDue || undefined, signal);
    await within(this.tab.setup.timers, retryDelay(++this.failures), retried, this.stopping.signal);
  }
}

/** Drop the agent's advice to open it again, which the client follows by itself. */
function causeOf(problem: string | null): string {
  return String(problem).replace(/; [^;]*open (it|the agent) again$/, "");
}

function asRoamcastError(error: unknown): RoamcastError {
  if (error instanceof RoamcastError) return new RoamcastError(error.code, causeOf(error.message));
  return new RoamcastError("platform", `the storage or the keystore has failed: ${messageOf(error)}`);
}
