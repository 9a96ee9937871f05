/** The agent's interface. See docs/reference/typescript.md. */

import type { CallKeys } from "../core/core.js";
import type { Outgoing } from "../core/outbox.js";
import { AgentEnded, RoamcastError } from "../errors.js";
import { Kind, type MessageKey } from "../wire/frames.js";
import { ActiveDrains } from "./active-drains.js";
import { BacklogWatch } from "./backlog-watch.js";
import {
  type Body,
  callKeysOf,
  type DurableOptions,
  durationOf,
  keyOf,
  outgoing,
  type SendOptions,
} from "./content.js";
import { DrainProgress, flushCondition } from "./drain-progress.js";
import type { Driver } from "./driver.js";
import type { AgentEvent, Message } from "./events.js";
import { closings } from "./open-queue.js";
import { type Receipt, repeatOf } from "./receipts.js";
import { Receiver } from "./receiver.js";
import { Reminders } from "./reminders.js";
import { type Status, statusOf } from "./status.js";
import { Unsent } from "./unsent.js";
import { Listeners, TimeLimit, type WaitOptions } from "./waiting.js";

// Hermes lacks this symbol. Compiled `for await` loops use it once it exists.
if (!Symbol.asyncIterator) Object.assign(Symbol, { asyncIterator: Symbol.for("Symbol.asyncIterator") });

const DAY = 86_400;
const CLOSE_TIMEOUT = 5;

export interface Drain extends AsyncIterable<AgentEvent> {
  /** True once the iteration has ended with everything sent, delivered and acknowledged. */
  readonly complete: boolean;
  /** Why the drain is not complete, such as what it waited for when its time ended. Null once it is complete. */
  readonly problem: string | null;
}

/**
 * The connection of one mobile host to its group of stations.
 *
 * It queues outgoing messages durably, reconnects by itself, and delivers incoming events in causal order. A sending
 * call resolves when its message is durable on this device. All durations are seconds.
 */
export class Agent implements AsyncIterable<AgentEvent> {
  readonly name: string;
  private readonly driver: Driver;
  private readonly receiver: Receiver;
  private readonly reminders: Reminders;
  private readonly statusListeners = new Listeners<Status>();
  private readonly drains: ActiveDrains;
  private unsent: Unsent | null = null;
  private closing: Promise<void> | null = null;
  /** Whether `close` has given up the link. A listener for the app's state may outlive that, so its calls do nothing. */
  private isDetached = false;

  /** @internal */
  constructor(driver: Driver) {
    this.name = driver.core.context.name;
    this.driver = driver;
    this.receiver = new Receiver(driver);
    this.reminders = new Reminders(driver.core);
    this.drains = new ActiveDrains(driver, () => this.suspend());
    let reported = "";
    driver.changes.add(() => {
      this.reminders.update();
      if (this.statusListeners.isEmpty) return;
      const { status } = this;
      const before = reported;
      reported = JSON.stringify(status);
      if (reported !== before) this.statusListeners.emit(status);
    });
  }

  /** @internal This keeps Vue's proxies out, as for `Client`. */
  get [Symbol.toStringTag](): string {
    return "RoamcastAgent";
  }

  // ---- sending ----

  /** Send a message to every host, including this one. */
  broadcast(body: Body, options: SendOptions = {}): Promise<Receipt> {
    return this.submit(Kind.broadcast, null, body, options);
  }

  /** Send a direct message. If there is no such host, the receipt becomes `refused`. */
  send(host: string, body: Body, options: SendOptions = {}): Promise<Receipt> {
    return this.submit(Kind.mail, host, body, options);
  }

  /** Send a message to a topic's subscribers. With `retain`, later subscribers get it too; an empty body clears that. */
  publish(topic: string, body: Body, options: SendOptions & { retain?: boolean | undefined } = {}): Promise<Receipt> {
    return this.submit(options.retain ? Kind.retained : Kind.topic, topic, body, options);
  }

  /** Send a direct message to the sender of `message`, with its key as `inReplyTo`. This does not acknowledge it. */
  async reply(message: Message | MessageKey, body: Body, options: SendOptions = {}): Promise<Receipt> {
    const key = keyOf(Array.isArray(message) ? message : (message as Message | null)?.key);
    return this.submit(Kind.mail, key[0], body, options, key);
  }

  /** Send several durable messages to every host or to a topic: all or none, with one write. */
  broadcastMany(
    bodies: readonly Body[],
    options: DurableOptions & { topic?: string | undefined } = {},
  ): Promise<Receipt[]> {
    return this.submitMany(
      options.topic === undefined ? Kind.broadcast : Kind.topic,
      options.topic ?? null,
      bodies,
      options,
    );
  }

  /** Send several durable messages to one host: all or none, with one write. */
  sendMany(host: string, bodies: readonly Body[], options: DurableOptions = {}): Promise<Receipt[]> {
    return this.submitMany(Kind.mail, host, bodies, options);
  }

  /** Subscribe to a topic, a wildcard such as `pos.*`, or a `presenceTopic`. That outlasts even a lost state. */
  subscribe(topic: string): Promise<Receipt>;
  /** @internal */
  subscribe(topic: string, options: Pick<DurableOptions, "callKey">): Promise<Receipt>;
  subscribe(topic: string, options?: DurableOptions): Promise<Receipt> {
    return this.submit(Kind.sub, topic, "", { callKey: options?.callKey });
  }

  unsubscribe(topic: string): Promise<Receipt>;
  /** @internal */
  unsubscribe(topic: string, options: Pick<DurableOptions, "callKey">): Promise<Receipt>;
  unsubscribe(topic: string, options?: DurableOptions): Promise<Receipt> {
    return this.submit(Kind.unsub, topic, "", { callKey: options?.callKey });
  }

  /**
   * Ask a station for the sorted names of the host's subscriptions, including those from an earlier device.
   *
   * The answer includes all earlier changes. It needs a session, so pass a signal to limit the wait.
   */
  async subscriptions(options?: WaitOptions): Promise<string[]> {
    const { driver } = this;
    const { core } = driver;
    const query = driver.run((running) => running.listSubscriptions());
    await driver.waitFor(() => core.host.listing.answer(query) !== null || core.end !== null, options);
    const topics = core.host.listing.answer(query);
    if (!topics) throw core.end ? new AgentEnded(core.end.reason, core.end.text) : driver.stopped;
    return topics;
  }

  /** Wait until no message queued before this call is pending. Return false if the agent stops or ends first. */
  async flush(options?: WaitOptions): Promise<boolean> {
    const isFlushed = flushCondition(this.driver);
    const { core } = this.driver;
    await this.driver.waitFor(() => isFlushed() || core.end !== null, options);
    return isFlushed() && !(core.end && core.host.outbox.size);
  }

  /** Return the receipt of a durable message that this host sent, in this run or an earlier one. */
  receipt(key: MessageKey): Receipt {
    const [sender, ...message] = keyOf(key);
    if (sender !== this.name) throw new RangeError(`the key is that of a message from ${sender}, not from this host`);
    return this.driver.receipts.of(this.driver.run((core) => core.host.outcomes.find(message)));
  }

  /** Return the receipts of the pending messages and of the newest 1,000 failures, also from earlier runs. */
  receipts(): Receipt[] {
    const { outcomes } = this.driver.run((core) => core.host);
    return outcomes.notStored().map((message) => this.driver.receipts.of(outcomes.find(message)));
  }

  /** Call `listener` whenever a message's state changes. Return a function that stops that. */
  onReceipt(listener: (receipt: Receipt) => void): () => void {
    return this.driver.receipts.listeners.add(listener);
  }

  /**
   * Keep the content of pending and failed messages from now on, and return their list.
   *
   * @internal
   */
  keepUnsent(): Unsent {
    this.unsent ??= new Unsent(this.driver);
    return this.unsent;
  }

  /**
   * Return whether a call with one of these keys has queued a message.
   *
   * @internal
   */
  hasQueued({ callKey, idempotencyKey }: CallKeys): boolean {
    const { callKeys, idempotencyKeys } = this.driver.core.host.outcomes;
    return !!(callKeys.find(callKey) ?? idempotencyKeys.find(idempotencyKey));
  }

  // ---- receiving ----

  /** Wait for the next event, which needs `ack`. An aborted read leaves its events to the next reader, in order. */
  receive(options?: WaitOptions): Promise<AgentEvent> {
    return this.receiver.read(1, options?.signal, ([event]) => event as AgentEvent);
  }

  /** Wait for the next event, and return it with those that have arrived behind it. They share their writes. */
  receiveMany(limit: number, options?: WaitOptions): Promise<AgentEvent[]> {
    if (!(limit >= 1)) return Promise.reject(new RangeError("limit must be at least 1"));
    return this.receiver.read(limit, options?.signal, (events) => events);
  }

  /**
   * Yield events until the agent is closed or the host has left. Each needs `ack`, or it comes again in the next run.
   *
   * An event that reaches the loop's body with the signal already aborted is delivered again.
   */
  events(options?: WaitOptions): AsyncGenerator<AgentEvent, void> {
    return this.receiver.stream(options?.signal);
  }

  /**
   * As `events`, but yield each event together with those that have arrived behind it, up to `limit()` in all. The loop
   * must acknowledge each batch. If it is left instead, the next reader gets that batch again.
   *
   * @internal
   */
  batches(limit: () => number, options?: WaitOptions): AsyncGenerator<AgentEvent[], void> {
    this.reminders.isSilent = true;
    return this.receiver.batches(limit, options?.signal);
  }

  /** Acknowledge exactly these events, with one write. Resolves when that is durable. */
  ack(events: AgentEvent | readonly AgentEvent[]): Promise<void> {
    return this.receiver.acknowledgeAll(Array.isArray(events) ? events : [events as AgentEvent]);
  }

  /** @internal Whether the host has ended for good, so that a new agent would not try again. */
  get isExcluded(): boolean {
    return this.driver.core.isExcluded;
  }

  /** @internal */
  watchBacklog(): BacklogWatch {
    return new BacklogWatch(this.driver);
  }

  [Symbol.asyncIterator](): AsyncGenerator<AgentEvent, void> {
    return this.events();
  }

  /**
   * Attach, yield the waiting events, send the queued messages, and suspend; after `timeout` at the latest.
   *
   * It is complete only when its events are acknowledged. Simultaneous drains take turns. Code that calls `next()` on
   * the iterator and stops early must call `return()`, or later drains time out.
   */
  drain({ timeout = 30, signal }: WaitOptions & { timeout?: number | undefined } = {}): Drain {
    durationOf("timeout", timeout, DAY);
    const drain = { complete: false, problem: "the drain has not ended", [Symbol.asyncIterator]: () => events };
    const events = this.receiver.stream(signal, () => this.drains.begin(drain, timeout));
    return drain;
  }

  /**
   * Wait as a drain does, while the caller's own loop reads the events. This neither resumes nor suspends the agent.
   * Return false if the time passes first, or if the agent is suspended, stopped or ended.
   *
   * @internal
   */
  async catchUp({ timeout = 30, signal }: WaitOptions & { timeout?: number | undefined } = {}): Promise<boolean> {
    durationOf("timeout", timeout, DAY);
    const { driver } = this;
    if (driver.stopped) return false;
    const progress = new DrainProgress(driver, timeout, true);
    try {
      await driver.waitFor(() => !driver.stopped && (driver.core.end !== null || progress.next() === "end"), {
        signal,
      });
    } finally {
      progress.stop();
    }
    return driver.durable().then(
      () => progress.isComplete,
      () => false,
    );
  }

  // ---- the link ----

  /** Move to one of `status.stations`. If it is unreachable, the agent tries the others. A suspended agent resumes. */
  move(station: string): void {
    this.driver.run((core) => core.move(station));
  }

  /** Tell the station that the host is away, and close all sockets until `resume`. */
  async suspend(): Promise<void> {
    if (this.isDetached) return;
    this.drains.cancelSuspension();
    this.driver.run((core) => core.suspend());
    await this.driver.durable();
    await this.driver.socketsClosed();
  }

  resume(): void {
    if (this.isDetached) return;
    this.drains.cancelSuspension();
    this.driver.run((core) => core.resume());
    this.retryRenewal();
  }

  /** Reconnect now, because the device has changed network. */
  networkChanged(): void {
    if (this.isDetached) return;
    this.driver.run((core) => core.networkChanged());
    this.retryRenewal();
  }

  /**
   * Continue with the pass of a new credential, given as text. A session is not interrupted, and a lapsed host attaches.
   *
   * Throws `bad-credential` for that of another group, host or key. One without a pass changes nothing. The agent does
   * not save the credential, so give the newest one to the next `open`.
   */
  renew(credential: string): void {
    this.driver.renewal.accept(credential);
    this.driver.changes.emit();
  }

  /** @internal End the pause after a failed renewal. */
  retryRenewal(): void {
    this.driver.renewal.hurry();
  }

  /** Test the link every few seconds for this long, so that a silent station is noticed while you await a reply. */
  expectMessages(seconds: number): void {
    const duration = seconds === 0 ? 0 : durationOf("seconds", seconds, DAY);
    this.driver.run((core) => core.host.liveness.pings.expectMessages(duration));
  }

  /** Continue after another device has replaced this agent. That replaces the other one, so let a person decide. */
  async rejoin(): Promise<void> {
    this.driver.run((core) => core.rejoin());
    await this.driver.durable();
  }

  /** End the host's membership permanently. If the wait is aborted, the agent keeps asking while it is open. */
  async leave(options?: WaitOptions): Promise<void> {
    const { driver } = this;
    this.drains.cancelSuspension();
    driver.run((core) => core.leave());
    await driver.waitFor(() => driver.core.end !== null, options);
    const { end } = driver.core;
    if (!end) throw driver.stopped;
    await driver.durable();
    if (end.reason !== "left" && end.reason !== "gone") throw new AgentEnded(end.reason, end.text);
  }

  // ---- status and closing ----

  get status(): Status {
    return statusOf(this.driver);
  }

  /** Call `listener` whenever the status changes. Return a function that stops that. */
  onStatus(listener: (status: Status) => void): () => void {
    return this.statusListeners.add(listener);
  }

  /** Wait until a condition on the status or on receipts holds. Return false if the agent stops first. */
  waitFor(condition: () => boolean, options?: WaitOptions): Promise<boolean> {
    return this.driver.waitFor(condition, options);
  }

  /**
   * Wait for queued messages, detach, and release the state. The host stays a member. This acknowledges nothing.
   *
   * By default the wait lasts 5 s at most, and ends when no station is reachable. The next run sends the rest.
   *
   * Afterwards `suspend`, `resume` and `networkChanged` do nothing, so a listener for the app's state may outlive the
   * agent.
   */
  close({ timeout }: { timeout?: number | undefined } = {}): Promise<void> {
    this.closing ??= this.runClose(timeout);
    closings.add(this.name, this.closing);
    return this.closing;
  }

  private async runClose(timeout: number | undefined): Promise<void> {
    const { driver } = this;
    const limit = new TimeLimit(driver, timeout ?? CLOSE_TIMEOUT);
    const hopeless = timeout === undefined ? ["off", "ended", "paused"] : ["off", "ended"];
    try {
      const { host, attachment } = driver.core;
      await driver.waitFor(() => limit.isOver || !host.outbox.size || hopeless.includes(attachment.phase));
      const suspended = driver.stopped ? null : this.suspend();
      this.isDetached = true;
      await suspended;
      if (!driver.stopped) await driver.durable(); // of the calls that were made while the sockets closed
    } finally {
      limit.cancel();
      if (!driver.stopped) this.reminders.closed();
      await driver.stop(new RoamcastError("closed", "the agent is closed"));
    }
  }

  private async submit(kind: Kind, to: string | null, body: Body, options: SendOptions, key: MessageKey | null = null) {
    const message = outgoing(kind, to, body, options, key);
    if (options.deadline === undefined) return (await this.queue([message], options))[0] as Receipt;
    if (kind === Kind.retained || options.ttl !== undefined) throw new RangeError("deadline excludes retain and ttl");
    if (options.idempotencyKey !== undefined)
      throw new RangeError(
        "a live message is never saved, so it takes no idempotencyKey; remove the key or the deadline",
      );
    const deadline = durationOf("deadline", options.deadline, DAY);
    const { driver } = this;
    const outcome = driver.run((core) => core.sendLive(message, deadline, driver.hasRoomForLive));
    driver.live[outcome.state === "sent" ? "sent" : "dropped"]++;
    if (outcome.state === "sent") driver.live.waiting++;
    return driver.receipts.of(outcome);
  }

  private async submitMany(kind: Kind, to: string | null, bodies: readonly Body[], options: DurableOptions) {
    if (!Array.isArray(bodies)) throw new TypeError("bodies must be an array");
    return this.queue(
      bodies.map((body) => outgoing(kind, to, body, options, null)),
      options,
    );
  }

  private async queue(messages: readonly Outgoing[], options: DurableOptions): Promise<Receipt[]> {
    const { driver } = this;
    const { ttl } = options;
    const lifetime = ttl === undefined ? 0 : durationOf("ttl", ttl, 3650 * DAY);
    const keys = callKeysOf(options);
    const unsent = this.unsent && !this.hasQueued(keys) ? this.unsent : null;
    const { queued, isRepeat } = driver.run((core) => core.submitOnce(messages, lifetime, keys));
    const receipts = queued.map((message) => driver.receipts.of(driver.core.host.outcomes.find(message)));
    if (unsent)
      for (const [at, message] of queued.entries())
        unsent.add(message, messages[at] as Outgoing, options.expectsReply === true);
    await driver.durable(); // for a repeat too, because the first call's write may still be under way
    return isRepeat ? receipts.map(repeatOf) : receipts;
  }
}
