/** The client's interface. See docs/reference/typescript.md. */

import { type Body, type DurableOptions, durationOf, keyOf, type SendOptions } from "../agent/content.js";
import { within } from "../agent/time-limits.js";
import type { UnsentMessage } from "../agent/unsent.js";
import { abortable, type Listeners, until, type WaitOptions } from "../agent/waiting.js";
import { RoamcastError, SignInRequired } from "../errors.js";
import type { MessageKey } from "../wire/frames.js";
import type { BatchHandler, EventHandler } from "./handlers.js";
import type { SendRequest, SignOutRequest } from "./protocol.js";
import { sendObservers, sendRequest } from "./requests.js";
import { Sender } from "./sender.js";
import {
  type ClientEvent,
  type ClientReceipt,
  type ClientStatus,
  isSame,
  NO_OUTBOX,
  type OutboxStatus,
} from "./snapshots.js";
import type { Tab } from "./tab.js";

const DAY = 86_400;
const CLOSE_TIMEOUT = 5;

export interface SignOutOptions {
  /** Delete what was received at once, and the key once the outbox is sent. True by default. */
  erase?: boolean | undefined;
  /** Also delete the key and the unsent messages at once, as on a shared device or for a deleted account. */
  discard?: boolean | undefined;
  /** If a station is reachable once the outbox is empty, also end the host's membership, and so its name. */
  leave?: boolean | undefined;
  /** The longest wait for a running handler and for the stations; 5 s by default. Its end erases no message. */
  timeout?: number | undefined;
  /** @internal If a sign-out is under way, wait for that instead of applying `timeout`. */
  joins?: boolean | undefined;
  /** @internal If a sign-out with this number has been completed, the call leaves any later sign-in alone. */
  reference?: number | undefined;
}

export interface RequestOptions {
  /**
   * List the message in `unsent` even when it is stored, until the handlers have saved the recipient's reply.
   *
   * Its state there becomes `unknown` if the agent forgets its receipt.
   */
  expectsReply?: boolean | undefined;
}

/**
 * One user's messaging on one installation, shared by all tabs and the service worker.
 *
 * It enrols the device, and keeps an agent open in one tab. It starts at its first call or listener. The sending calls
 * are those of `Agent`, and resolve when the message is durable on this device. All durations are seconds.
 *
 * Its events, receipts and status can be cloned, and its calls accept Vue's reactive objects as arguments.
 */
export class Client {
  readonly user: string;
  private readonly tab: Tab;
  private sender: Sender | null = null;
  private closing: Promise<void> | null = null;

  /** @internal */
  constructor(tab: Tab) {
    this.user = tab.setup.options.user;
    this.tab = tab;
  }

  /**
   * @internal Vue leaves an object with a tag of its own alone. Otherwise it would wrap the inner objects in proxies,
   * which can neither be compared with the originals nor be cloned for another tab.
   */
  get [Symbol.toStringTag](): string {
    return "RoamcastClient";
  }

  // ---- sending ----

  /** Send a message to every host, including this one. */
  broadcast(body: Body, options?: SendOptions): Promise<ClientReceipt> {
    return this.submit("broadcast", [body], options);
  }

  /** Send a direct message. */
  send(host: string, body: Body, options?: SendOptions & RequestOptions): Promise<ClientReceipt> {
    return this.submit("send", [host, body], options);
  }

  /** Send a message to a topic's subscribers. With `retain`, later subscribers get it too. */
  publish(topic: string, body: Body, options?: SendOptions & { retain?: boolean | undefined }): Promise<ClientReceipt> {
    return this.submit("publish", [topic, body], options);
  }

  /** Send a direct message to the sender of `message`, with its key as `inReplyTo`. */
  async reply(
    message: { key: MessageKey } | MessageKey,
    body: Body,
    options?: SendOptions & RequestOptions,
  ): Promise<ClientReceipt> {
    const key = keyOf(Array.isArray(message) ? message : (message as { key: MessageKey } | null)?.key);
    return this.submit("reply", [key, body], options);
  }

  /** Send several durable messages to every host or to a topic: all or none. */
  broadcastMany(
    bodies: readonly Body[],
    options?: DurableOptions & { topic?: string | undefined },
  ): Promise<ClientReceipt[]> {
    return this.submit("broadcastMany", [bodies], options);
  }

  /** Send several durable messages to one host: all or none. */
  sendMany(host: string, bodies: readonly Body[], options?: DurableOptions & RequestOptions): Promise<ClientReceipt[]> {
    return this.submit("sendMany", [host, bodies], options);
  }

  /** Subscribe the host, and so all its tabs, to a topic. That outlasts restarts and a lost state. */
  subscribe(topic: string): Promise<ClientReceipt> {
    return this.submit("subscribe", [topic]);
  }

  unsubscribe(topic: string): Promise<ClientReceipt> {
    return this.submit("unsubscribe", [topic]);
  }

  /** Ask a station for the sorted names of the host's subscriptions, including those from an earlier device. */
  subscriptions(options?: WaitOptions): Promise<string[]> {
    return this.tab.call({ type: "subscriptions" }, options?.signal);
  }

  /** Wait until no message queued before this call is pending. Return false if the membership ends first. */
  flush(options?: WaitOptions): Promise<boolean> {
    return this.tab.call({ type: "flush" }, options?.signal);
  }

  // ---- receipts ----

  /** Return the current receipt of a durable message from any tab or run. */
  async receipt(key: MessageKey): Promise<ClientReceipt> {
    return this.tab.call({ type: "receipt", key: keyOf(key) });
  }

  /** Return the receipts of the pending messages and of the newest 1,000 failures. */
  receipts(): Promise<ClientReceipt[]> {
    return this.tab.call({ type: "receipts" });
  }

  /**
   * Call `listener` with a message's current receipt, and then at each change. Return a function that stops that.
   *
   * The listener catches up after its tab was frozen.
   */
  watchReceipt(key: MessageKey, listener: (receipt: ClientReceipt) => void): () => void {
    const first = keyOf(key);
    checkFunction(listener);
    let latest: ClientReceipt | null = null;
    let changes = 0;
    const report = (receipt: ClientReceipt) => {
      changes++;
      const before = latest;
      latest = { ...receipt, id: receipt.id ?? before?.id ?? null };
      if (!isSame(latest, before)) listener(latest);
    };
    const ask = () => {
      const asked = changes;
      this.receipt(latest?.key ?? first).then(
        (receipt) => asked === changes && report(receipt),
        () => {}, // the next agent is asked again
      );
    };
    const removers = [
      this.tab.receipts.add((receipt) => isSame(receipt.key, latest?.key ?? first) && report(receipt)),
      this.tab.runs.add(ask),
    ];
    ask();
    return () => {
      changes++; // which discards the answers that are on their way
      for (const remove of removers) remove();
    };
  }

  /** Wait until a message is no longer `pending`, and return its receipt. */
  async settled(key: MessageKey, options?: WaitOptions): Promise<ClientReceipt> {
    return this.tab.call({ type: "settled", key: keyOf(key) }, options?.signal);
  }

  /** Call `listener` when a message's state changes while this tab runs. Return a function that stops that. */
  onReceipt(listener: (receipt: ClientReceipt) => void): () => void {
    return this.listen(this.tab.receipts, listener);
  }

  /**
   * Return the messages that are pending, have failed, or await a reply, with their bodies, in the order of sending.
   *
   * The client also keeps the body of a stored message until every station has it, which is usually known at the next
   * ping. If it keeps too many bodies, it drops the oldest, beginning with those that are not listed.
   */
  unsent(): Promise<UnsentMessage[]> {
    return this.tab.call({ type: "unsent" });
  }

  /** Call `listener` when the result of `unsent` may have changed. Return a function that stops that. */
  onUnsent(listener: () => void): () => void {
    return allOf(this.listen(this.tab.runs, listener), this.listen(this.tab.unsent, listener));
  }

  /** Take a message off the list of `unsent` in all tabs. Return false, and keep it, while it is in the outbox. */
  async dismiss(key: MessageKey): Promise<boolean> {
    return this.tab.call({ type: "dismiss", key: keyOf(key) });
  }

  // ---- receiving ----

  /**
   * Register a handler that saves events, and return a function that removes it.
   *
   * The handlers of one tab get each event, in order. It is acknowledged when all have finished. If one throws, they
   * get it again later. While no tab has a handler, events wait.
   *
   * The first repeat comes after 0.5 s, and the pauses grow to 30 s. A live event is not repeated.
   */
  onEvent(handler: EventHandler): () => void {
    checkFunction(handler);
    const remove = this.tab.handlers.add(handler);
    this.tab.start();
    return remove;
  }

  /**
   * As `onEvent`, for a handler that takes all events that have arrived, up to 1,000. They share one acknowledgement,
   * and all come again if it throws. While the tab also has a handler of `onEvent`, each batch has one event.
   */
  onBatch(handler: BatchHandler): () => void {
    checkFunction(handler);
    const remove = this.tab.handlers.addForBatches(handler);
    this.tab.start();
    return remove;
  }

  /** Call `listener` in this tab for each event that has been saved in any. Return a function that stops that. */
  observe(listener: (event: ClientEvent) => void): () => void {
    return this.listen(this.tab.events, listener);
  }

  /**
   * Call `listener`, without arguments, after each durable event that has been saved, and when this tab may have missed
   * some. Return a function that stops that.
   */
  onSaved(listener: () => void): () => void {
    return allOf(
      this.listen(this.tab.runs, listener),
      this.observe(({ type }) => type !== "live" && listener()),
    );
  }

  /**
   * Send the outbox and let the handlers save what is waiting, as after a push. Return whether that was completed.
   *
   * The call leaves the client attached or detached as it was, and replaces a dead connection. Events keep their order
   * if the app is open meanwhile. A handler must not await it, because it waits for that handler.
   */
  async sync({ timeout = 20, signal }: WaitOptions & { timeout?: number | undefined } = {}): Promise<boolean> {
    durationOf("timeout", timeout, DAY);
    const call = (over: AbortSignal) => this.tab.call<boolean>({ type: "sync", timeout }, over);
    return (await within(this.tab.setup.timers, timeout, call, signal)) ?? false;
  }

  // ---- the link ----

  /** Reconnect now, because the device has changed network. In a browser the client notices that by itself. */
  networkChanged(): void {
    this.tab.networkChanged();
  }

  /**
   * Repeat a failed renewal now, because the user has signed in again. `createAuth` does that by itself.
   *
   * The tab that runs the agent calls its own `enrol`, so that function must read the current token at each call.
   */
  retryRenewal(): void {
    this.tab.retryRenewal();
  }

  /** Move to one of `status.stations`. */
  move(station: string): Promise<void> {
    return this.tab.call({ type: "move", station: String(station) });
  }

  /** Test the link every few seconds for this long, so that a silent station is noticed while you await a reply. */
  async expectMessages(seconds: number): Promise<void> {
    checkSeconds("seconds", seconds);
    return this.tab.call({ type: "expectMessages", seconds });
  }

  /** Continue after another device has replaced this one. That replaces the other one, so let a person decide. */
  rejoin(): Promise<void> {
    return this.tab.call({ type: "rejoin" });
  }

  // ---- status and ending ----

  /** The same object until something changes. Reading it does not start the client. */
  get status(): ClientStatus {
    return this.tab.status;
  }

  /** Call `listener` whenever the status changes. Return a function that stops that. */
  onStatus(listener: (status: ClientStatus) => void): () => void {
    return this.listen(this.tab.statuses, listener);
  }

  /**
   * End this user's client in all tabs, and erase what it has received. This also works offline.
   *
   * The outbox is still sent, by an agent that only sends, and the call waits for that up to `timeout`. Await
   * `finishSignOut` before you revoke the host. Failed messages stay for this user's next sign-in.
   *
   * The tab that runs the agent saves the intent before it waits for anything. If that tab is killed, the user's next
   * client completes the erasure. Frozen tabs learn of the sign-out from its time, which stays in the storage.
   *
   * With `createClient` alone, the application has to erase its own data. `createAuth` completes both steps at any next
   * start. This call also ends the login of `createAuth`, but that login survives if the call is interrupted.
   */
  async signOut(options?: SignOutOptions): Promise<void> {
    const request = signOutRequest(options);
    const { erase, discard, timeout } = request;
    const start = Date.now();
    const { tab } = this;
    try {
      await tab.call(request);
    } catch (error) {
      const isSignedOut = error instanceof RoamcastError && error.code === "signed-out";
      if (!isSignedOut || (erase && !tab.signOut?.isErased) || (discard && this.left.pending + this.left.failed))
        throw error;
    }
    // `Auth` runs the senders of its clients.
    if (this.left.pending && !tab.setup.options.checkLogin)
      await this.startSender().settled(timeout - (Date.now() - start) / 1000);
  }

  /**
   * Send the outbox that a sign-out has left, also one of an earlier run. This does not sign the user in.
   *
   * Return true when the key is erased, and the host is to be revoked. Return false if the user has signed in again, or
   * after `close`. Reject with `SignInRequired` if the login has lapsed, because only the user's next sign-in can send the
   * outbox then. `createAuth` does all this by itself.
   */
  async finishSignOut({
    onStatus,
    signal,
  }: WaitOptions & { onStatus?: ((status: OutboxStatus) => void) | undefined } = {}): Promise<boolean> {
    const sender = this.startSender();
    const remove = sender.changes.add(() => onStatus?.(sender.status));
    const hasLapsed = () => sender.status.problemCode === "lapsed" || undefined;
    const lapse = async () => {
      await until(sender.changes, hasLapsed, signal);
      throw new SignInRequired(String(sender.status.problem));
    };
    return abortable(Promise.race([sender.done, lapse()]), signal).finally(remove);
  }

  /** @internal The messages that the sign-out has kept. */
  get left(): OutboxStatus {
    const { pending = 0, failed = 0 } = this.tab.signOut ?? {};
    return this.sender?.status ?? { ...NO_OUTBOX, pending, failed };
  }

  /** @internal Whether the sign-out has kept a host whose login expires. */
  get keptExpiringHost(): boolean {
    return !!this.tab.signOut?.expires;
  }

  /** End the client in this tab only, and keep the state. Wait up to `timeout` for a running handler and the outbox. */
  async close({ timeout = CLOSE_TIMEOUT }: { timeout?: number | undefined } = {}): Promise<void> {
    checkSeconds("timeout", timeout);
    this.sender?.stop();
    this.closing ??= this.tab.close(timeout);
    await Promise.all([this.closing, this.sender?.done]);
  }

  private startSender(): Sender {
    this.sender ??= new Sender(this.tab.setup, this.left);
    return this.sender;
  }

  private async submit<T>(method: SendRequest["method"], values: unknown[], options: SendOptions = {}): Promise<T> {
    const request = sendRequest(method, values, options);
    const result = await this.tab.call<T>(request);
    for (const observer of sendObservers.get(this) ?? []) observer(request, result);
    return result;
  }

  private listen<T>(listeners: Listeners<T>, listener: (value: T) => void): () => void {
    checkFunction(listener);
    const remove = listeners.add((value) => listener(value)); // two components may pass one function
    this.tab.start();
    return () => void remove();
  }
}

/** @internal Check the options of a sign-out, and apply their defaults. */
export function signOutRequest(options: SignOutOptions = {}): SignOutRequest {
  const { erase = true, discard = false, leave = false, timeout = CLOSE_TIMEOUT, joins, reference } = options;
  checkSeconds("timeout", timeout);
  if ([erase, discard, leave].some((flag) => typeof flag !== "boolean"))
    throw new TypeError("erase, discard and leave must be booleans");
  if (discard && !erase) throw new RangeError("discard requires erase");
  if (leave && !erase) throw new RangeError("leave requires erase, because the host cannot be used afterwards");
  return { type: "signOut", erase, discard, leave, timeout, joins, reference };
}

function allOf(...removers: (() => void)[]): () => void {
  return () => {
    for (const remove of removers) remove();
  };
}

function checkFunction(listener: unknown): void {
  if (typeof listener !== "function") throw new TypeError("a handler or listener must be a function");
}

function checkSeconds(name: string, seconds: number): void {
  if (seconds !== 0) durationOf(name, seconds, DAY);
}
