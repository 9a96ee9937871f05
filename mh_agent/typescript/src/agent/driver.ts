/**
 * Run the core against a store, sockets and timers.
 *
 * All calls in one task share one transaction. An effect is performed only after the changes that preceded it are
 * durable. If a write fails, the core is ahead of its store, so the driver stops for good.
 */

import type { Effect } from "../core/context.js";
import type { Core } from "../core/core.js";
import { MS, NEVER } from "../core/settings.js";
import type { Changes } from "../core/state.js";
import { messageOf, RoamcastError } from "../errors.js";
import { Committer } from "./committer.js";
import type { Holder } from "./credential.js";
import type { DeviceClock } from "./device-clock.js";
import type { Links } from "./links.js";
import { closings } from "./open-queue.js";
import type { Store } from "./platform.js";
import { Receipts } from "./receipts.js";
import { Renewal } from "./renewal.js";
import { Timer, type Timers } from "./timers.js";
import { Listeners, until, type WaitOptions } from "./waiting.js";

/** Live messages that may wait behind a write. */
const LIVE_WAITING_MAX = 2048;
/** After a timer was this late, the input that has waited as long gets a moment, before a timeout blames the link. */
const LATE = 250 * MS;
const INPUT_GRACE_MS = 50;

export class Driver {
  /** Called whenever something may have changed. */
  readonly changes = new Listeners<void>();
  readonly receipts: Receipts;
  readonly renewal: Renewal;
  readonly live = { sent: 0, dropped: 0, waiting: 0 };
  /** Set once the driver has stopped: the error of all later calls. */
  stopped: RoamcastError | null = null;
  private released: Promise<void> = Promise.resolve();
  private readonly committer = new Committer((changes) => this.write(changes));
  private flushing: Promise<void> | null = null;
  private readonly timer: Timer;
  private timerAt = NEVER;

  constructor(
    readonly core: Core,
    private readonly clock: DeviceClock,
    private readonly store: Store,
    readonly links: Links,
    readonly timers: Timers,
    holder: Holder,
  ) {
    this.renewal = new Renewal(this, holder);
    this.timer = new Timer(timers);
    this.receipts = new Receipts(core.context.name, (condition, options) => this.waitFor(condition, options));
    store.onLost?.((error) => void this.stop(error).catch(() => {}));
  }

  get hasRoomForLive(): boolean {
    return this.live.waiting < LIVE_WAITING_MAX;
  }

  /** Call the core. Throws if the driver has stopped. */
  run<T>(action: (core: Core) => T): T {
    if (this.stopped) throw this.stopped;
    this.flushing ??= Promise.resolve().then(() => this.flush());
    this.readClock();
    return action(this.core);
  }

  /** Wait until the changes of all calls so far are durable, and their effects performed. */
  async durable(): Promise<void> {
    await this.flushing;
    await this.committer.done;
  }

  /** Wait until `condition` holds or the driver stops. Return whether it holds. */
  waitFor(condition: () => boolean, options?: WaitOptions): Promise<boolean> {
    return until(this.changes, () => condition() || (this.stopped ? false : undefined), options?.signal);
  }

  /** Stop at once, and release the sockets and the store. Changes that are not being written yet are discarded. */
  stop(error: RoamcastError): Promise<void> {
    if (this.stopped) return this.released;
    this.stopped = error;
    this.clearTimer();
    this.links.keep([]);
    const written = this.committer.done.catch(() => {});
    this.released = Promise.all([written.then(() => this.store.close()), this.links.closing]).then(() => {});
    closings.add(this.core.context.name, this.released);
    this.changes.emit();
    return this.released;
  }

  socketsClosed(): Promise<unknown> {
    return this.links.closing;
  }

  private readClock(): void {
    const { hasJumped, ...clocks } = this.clock.read();
    this.core.setClocks(clocks, hasJumped);
    if (hasJumped) this.clearTimer(); // timers have not jumped, so it could be minutes late
  }

  /** Pass an input from a socket or a timer to the core. */
  private input(action: (core: Core) => void): void {
    if (!this.stopped) this.run(action);
  }

  private flush(): void {
    this.flushing = null;
    const { changes, effects } = this.core.flush();
    this.committer.add(changes, () => {
      for (const effect of effects) if (!this.stopped) this.perform(effect);
      if (effects.length || changes.size) this.changes.emit();
    });
    this.committer.done.catch((error) => this.stop(asStateError(error))).catch(() => {});
    if (!this.stopped) this.wakeAt(this.core.nextDeadline);
  }

  private async write(changes: Changes): Promise<void> {
    if (this.stopped) throw this.stopped;
    try {
      await this.store.commit(changes);
    } catch (error) {
      throw asStateError(error);
    }
  }

  /** Run the timers and report a change at this time, or earlier. The request ends with the next such change. */
  wakeAt(at: number): void {
    if (at >= this.timerAt) return;
    this.timerAt = at;
    this.timer.set((at - this.core.context.now) / MS, () => void this.runTimers());
  }

  private clearTimer(): void {
    this.timer.clear();
    this.timerAt = NEVER;
  }

  private async runTimers(): Promise<void> {
    // A frame that waits for a slow write has not been sent, so its answer is not overdue.
    await this.durable().catch(() => {});
    const at = this.timerAt;
    this.input(() => {});
    if (this.core.context.now - at > LATE)
      await new Promise<void>((resolve) => this.timers.setTimeout(resolve, INPUT_GRACE_MS));
    this.clearTimer();
    this.input((core) => core.runTimers());
    this.changes.emit();
  }

  private perform(effect: Effect): void {
    switch (effect.type) {
      case "connect":
        this.connect(effect);
        break;
      case "keep":
        this.links.keep(effect.connections, effect.isPolite);
        break;
      case "send":
        this.send(effect);
        break;
      case "receipt":
        if (effect.outcome.state === "dropped") this.live.dropped++;
        this.receipts.update(effect.outcome);
        break;
      case "renumbered":
        this.receipts.renumber(effect.message, effect.became);
        break;
    }
  }

  private connect({ connection, station }: Effect & { type: "connect" }): void {
    const pass = (action: (core: Core) => void) => {
      // This precedes the flush, so that a waiting reader's marks share the write of the frame that it reads.
      void Promise.resolve().then(() => this.changes.emit());
      this.input(action);
    };
    this.links.connect(connection, station, {
      accepted: () => pass((core) => core.attachment.accepted(connection)),
      established: () => pass((core) => core.established(connection)),
      keyRefused: () => pass((core) => core.attachment.keyRefused()),
      received: (frame) => pass((core) => core.receive(connection, frame)),
      lost: (reason) => pass((core) => core.lost(connection, reason)),
    });
  }

  private send({ connection, frame, since }: Effect & { type: "send" }): void {
    if (frame.type === "hello") {
      // The write of its epoch does not count towards the time for the answer.
      this.input((core) => connection === core.context.connection && core.attachment.restartTimeout());
    } else if (frame.type === "liveData") {
      this.live.waiting--;
      this.input(() => {});
      frame.deadline -= Math.floor((this.core.context.now - since) / MS) * MS;
      if (frame.deadline <= 0) {
        this.perform({ type: "receipt", outcome: { message: [0, -frame.tag], state: "dropped", reason: "expired" } });
        return;
      }
    }
    this.links.send(connection, frame);
  }
}

function asStateError(error: unknown): RoamcastError {
  if (error instanceof RoamcastError) return error;
  const text = `the state could not be written (${messageOf(error)}); the agent has stopped, so open it again`;
  return new RoamcastError("state-write", text, { cause: error });
}
