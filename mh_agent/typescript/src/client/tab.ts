/**
 * The side of a client that every tab has: its unanswered calls, and what it has heard from the owner.
 *
 * A tab repeats its unanswered calls to the next owner. Each call has an idempotency key from a separate pool, so it is
 * queued once and evicts none of the app's keys. A page that returns after it was frozen or left continues with the
 * same client.
 */

import { within } from "../agent/time-limits.js";
import { abortable, Listeners, throwIfAborted, until } from "../agent/waiting.js";
import { messageOf, RoamcastError } from "../errors.js";
import { crc32 } from "../wire/bytes.js";
import { type Candidate, Election } from "./election.js";
import type { Activity, Setup } from "./environment.js";
import { BATCH_MAX, Handlers } from "./handlers.js";
import {
  type Announcement,
  type Answer,
  type Call,
  fulfils,
  type Request,
  type SignOut,
  type SignOutIntent,
  secondsToSend,
  type TabMessage,
  unpackError,
} from "./protocol.js";
import { type ClientEvent, type ClientReceipt, type ClientStatus, isSame, STARTING } from "./snapshots.js";

/** Seconds for which a service worker's last call waits for the agent to detach. */
const DETACH_TIMEOUT = 1;

interface OpenCall extends Call {
  resolve(value: unknown): void;
  reject(error: unknown): void;
}

export class Tab implements Candidate {
  readonly handlers: Handlers;
  readonly statuses = new Listeners<ClientStatus>();
  readonly events = new Listeners<ClientEvent>();
  readonly receipts = new Listeners<ClientReceipt>();
  /** Called when the list of unsent messages has changed. */
  readonly unsent = new Listeners<void>();
  /** Called when this tab may have missed events, or changes of receipts. */
  readonly runs = new Listeners<void>();
  /** Called when a call is finished, and when the client ends. */
  readonly changes = new Listeners<void>();
  status = STARTING;
  activity: Activity = "visible";
  device: string | null = null;
  /** The latest sign-out that the tab knows of. A later one ends it. */
  signOut: SignOut | null = null;
  /** Set once the client has ended: the error of all later calls. */
  ended: RoamcastError | null = null;
  private readonly calls = new Map<string, OpenCall>();
  private readonly createdAt = Date.now();
  private election: Election | null = null;
  private announcement: Announcement | null = null;
  private id: string | undefined;
  private newestCall = 0;
  /** The keys and checksums of the latest messages that the observers have had. */
  private readonly observedKeys = new Set<string>();
  private hasContinuedSignOut = false;
  private isStarted = false;
  private isClosing = false;
  private unwatch: (() => void) | undefined;

  /** `retire` is called when `createClient` must no longer return this client. */
  constructor(
    readonly setup: Setup,
    private readonly retire: () => void,
  ) {
    this.handlers = new Handlers(setup.timers);
    this.handlers.changes.add(() => this.update());
  }

  get hasCalls(): boolean {
    return this.calls.size > 0;
  }

  get isSending(): boolean {
    return [...this.calls.values()].some(({ request }) => request.type === "send");
  }

  get isSigningOut(): boolean {
    return [...this.calls.values()].some(({ request }) => request.type === "signOut");
  }

  start(): void {
    if (this.isStarted || this.isClosing) return;
    this.isStarted = true;
    const onActivity = (activity: Activity) => {
      this.activity = activity;
      if (activity === "visible") this.election?.owner?.supervisor.retry(); // the keystore may have been locked
      this.update();
    };
    // Every tab gets this event, so only the owner acts on it.
    const onNetwork = () => this.election?.owner?.receive({ type: "network" });
    this.unwatch = this.setup.environment.watch?.(onActivity, onNetwork);
    this.update();
  }

  networkChanged(): void {
    this.election?.tellOwner({ type: "network" });
  }

  retryRenewal(): void {
    this.election?.tellOwner({ type: "renew" });
  }

  async call<T>(request: Request, signal?: AbortSignal): Promise<T> {
    if (this.ended) throw this.ended;
    throwIfAborted(signal);
    this.id ??= this.setup.randomId();
    const id = `${this.id}.${++this.newestCall}`;
    const answered = new Promise((resolve, reject) => {
      const call = { id, request, resolve, reject };
      this.calls.set(id, call);
      this.forward(call);
    });
    this.start();
    if (!this.election) this.update();
    try {
      return (await abortable(answered, signal)) as T;
    } finally {
      if (this.calls.delete(id)) this.election?.tellOwner({ type: "cancel", id });
      this.changes.emit();
      if (this.setup.environment.isServiceWorker && !this.hasCalls) await this.rest();
    }
  }

  async close(timeout: number): Promise<void> {
    this.retire();
    const start = Date.now();
    const mustFinish = ({ request }: Call) => request.type === "send" || request.type === "signOut";
    const isFinished = () => ![...this.calls.values()].some(mustFinish) || undefined;
    await within(this.setup.timers, timeout, (signal) => until(this.changes, isFinished, signal));
    this.isClosing = true;
    if (!this.election?.owner) for (const id of this.calls.keys()) this.election?.tellOwner({ type: "cancel", id });
    this.election?.leave(Math.max(0, timeout - (Date.now() - start) / 1000));
    await this.election?.done;
    this.end(new RoamcastError("closed", "the client is closed; call createClient for a new one"));
  }

  admit(signOut: SignOut, isAllowed = true): boolean {
    if (isAllowed && !this.predates(signOut)) {
      this.signOut ??= signOut;
      return true;
    }
    this.signOut = signOut;
    this.end(
      new RoamcastError("signed-out", "the user is signed out; call createClient in a page after the next sign-in"),
    );
    return false;
  }

  outlast(signOut: SignOut): void {
    const isOpen = ({ request }: Call) => request.type === "signOut" && !fulfils(signOut, request);
    if ([...this.calls.values()].some(isOpen)) this.signOut = signOut;
  }

  continues(intent: SignOutIntent): boolean {
    if (this.hasContinuedSignOut || !secondsToSend(intent, this.createdAt)) return false;
    this.hasContinuedSignOut = true; // or an erasure that keeps failing would be repeated without a pause
    return true;
  }

  refused(error: unknown): void {
    this.end(new RoamcastError("platform", `the client cannot lock its state: ${messageOf(error)}`, { cause: error }));
  }

  receive(message: TabMessage): void {
    if (this.ended) return;
    switch (message.type) {
      case "announcement":
        this.announced(message);
        break;
      case "answer":
        this.answered(message);
        break;
      case "event":
        // Without an announcement, the tab cannot know whether it has slept through a sign-out.
        if (this.announcement) this.observed(message.event);
        break;
      case "receipt":
        if (this.announcement) this.receipts.emit(message.receipt);
        break;
      case "unsent":
        this.unsent.emit();
        break;
      case "released":
        if (message.term !== this.announcement?.term) break;
        this.forgetOwner();
        this.election?.tellOwner({ type: "hello" });
        break;
    }
  }

  private predates({ serial }: SignOut): boolean {
    if (this.signOut) return serial > this.signOut.serial;
    // The tab has only the time to go by. A serial in the future means that the clock was set back.
    return !this.setup.environment.isServiceWorker && this.createdAt < serial && serial <= Date.now();
  }

  /** Join or leave the other tabs, as the activity and the calls require. */
  private update(): void {
    const { election, announcement } = this;
    if (this.activity === "frozen") {
      election?.abandon();
    } else if (election) {
      election.owner?.refresh();
      if (announcement) election.challenge(announcement);
    } else if (this.isStarted && !this.isClosing && (this.hasCalls || !this.setup.environment.isServiceWorker)) {
      this.election = new Election(this);
      void this.election.done.then(() => this.left());
    }
  }

  private left(): void {
    this.election = null;
    if (this.ended) return;
    // A service worker serves whichever sign-in is current at its next call.
    if (this.setup.environment.isServiceWorker) this.signOut = null;
    this.forgetOwner();
    this.update();
  }

  private async rest(): Promise<void> {
    const { election } = this;
    election?.leave();
    if (election) await within(this.setup.timers, DETACH_TIMEOUT, (signal) => abortable(election.done, signal));
  }

  private forgetOwner(): void {
    this.announcement = null;
    this.setStatus({ ...this.status, state: "starting", station: null, catchingUp: false, owner: false });
  }

  private announced(announcement: Announcement): void {
    const { term, account, status, run } = announcement;
    // Until the owner has read the store, nobody knows whether the user is still signed in.
    if (account ? !this.admit(account.signOut) : status.state !== "failed") return;
    const before = this.announcement;
    this.announcement = announcement;
    this.device = account?.device ?? this.device;
    if (term !== before?.term) for (const call of [...this.calls.values()]) this.forward(call);
    if (this.ended) return;
    const { name, stations, outbox } = run ? status : this.status;
    this.setStatus({ ...STARTING, ...status, name, stations, outbox, owner: !!this.election?.owner });
    if (run && run !== before?.run) this.runs.emit();
    this.election?.challenge(announcement);
  }

  private forward(call: OpenCall): void {
    if (!this.announcement) return;
    const { term, account } = this.announcement;
    let { id, request, triedAt } = call;
    if (request.type === "signOut") {
      const isRepeated = request.reference && request.reference === account?.signOut.reference;
      if (isRepeated && account && fulfils(account.signOut, request)) return void this.admit(account.signOut, false);
      request = { ...request, erase: !!request.discard, erasesReceived: request.erase };
    }
    call.triedAt ??= account?.sends ?? Number.POSITIVE_INFINITY;
    const sent = { id, request, triedAt, newest: this.newestCall, serial: this.signOut?.serial };
    this.election?.tellOwner({ type: "call", term, call: sent });
  }

  private answered({ id, value, error }: Answer): void {
    const call = this.calls.get(id);
    if (!call) return;
    if (!error && call.request.type === "signOut" && !fulfils(value as SignOut, call.request))
      return void this.outlast(value as SignOut);
    this.calls.delete(id);
    if (error) call.reject(unpackError(error));
    else call.resolve(value);
    if (!error && call.request.type === "signOut") this.admit(value as SignOut, false);
  }

  /** A new agent repeats the one batch whose acknowledgement was not yet durable. */
  private observed(event: ClientEvent): void {
    const keys = this.observedKeys;
    if (event.type === "message") {
      // A sender whose state was restored may have given the same key to another message.
      const key = [...event.key, crc32(event.body), event.mail, event.topic].join("/");
      if (event.redelivered && keys.has(key)) return;
      if (keys.add(key).size > BATCH_MAX) keys.delete(keys.values().next().value as string);
    } else if (event.type === "subscription" || event.type === "state-lost") {
      keys.clear(); // a retained message may now come again
    }
    this.events.emit(event);
  }

  private setStatus(status: ClientStatus): void {
    if (isSame(status, this.status)) return;
    this.status = status;
    this.statuses.emit(status);
  }

  private end(error: RoamcastError): void {
    if (this.ended) return;
    this.ended = error;
    this.isClosing = true;
    this.retire();
    this.unwatch?.();
    this.handlers.stopWatching();
    this.election?.leave(0);
    for (const call of this.calls.values()) call.reject(error);
    this.calls.clear();
    const { code, message } = error;
    const problem = code === "platform" ? { problem: message, problemCode: code } : {};
    // A sign-out that was stored by release 0.4.0 has no count of the erased messages.
    const discarded = this.signOut?.isErased ? (this.signOut.discarded ?? this.status.outbox) : 0;
    const signedOut = code === "signed-out" ? { state: code, discarded } : {};
    this.setStatus({ ...STARTING, state: "closed", ...signedOut, ...problem });
    this.changes.emit();
  }
}
