/** The core's numbered connections. Each is a race among the relays, which the first completed handshake wins. */

import { messageOf } from "../errors.js";
import type { Station, UpFrame } from "../wire/frames.js";
import { Connection, type ConnectionListener } from "./connection.js";
import type { Dialer } from "./dialer.js";
import { Timer } from "./timers.js";

/** The head start of a relay over the next one, unless it fails sooner. */
const HEAD_START_MS = 1000;

class Race {
  winner: Connection | null = null;
  private readonly running = new Set<Connection>();

  constructor(
    private untried: string[],
    private readonly timer: Timer,
    private readonly dial: (relay: string, listener: ConnectionListener) => Connection,
    private readonly listener: ConnectionListener,
    private readonly won: (relay: string) => void,
  ) {}

  /** Dial the next relay. `problem` is the reason to report if none is left. */
  advance(problem = ""): void {
    this.timer.clear();
    const relay = this.untried.shift();
    if (relay === undefined) {
      if (!this.running.size) this.listener.lost(problem);
      return;
    }
    try {
      const connection: Connection = this.dial(relay, {
        ...this.listener,
        established: () => {
          this.running.delete(connection);
          void this.close(false);
          this.running.add(connection);
          this.winner = connection;
          this.won(relay);
          this.listener.established();
        },
        lost: (reason) => {
          this.running.delete(connection);
          this.advance(reason);
        },
      });
      this.running.add(connection);
      if (this.untried.length) this.timer.set(HEAD_START_MS, () => this.advance());
    } catch (error) {
      this.advance(`relay ${relay}: ${messageOf(error)}`);
    }
  }

  async close(isPolite: boolean): Promise<void> {
    this.timer.clear();
    this.untried = [];
    const closing = [...this.running].map((connection) => connection.close(isPolite && connection === this.winner));
    this.running.clear();
    await Promise.all(closing);
  }
}

export class Links {
  /** Resolves when the connections that were given up have closed. */
  closing: Promise<unknown> = Promise.resolve();
  private readonly races = new Map<number, Race>();

  constructor(
    private readonly dialer: Dialer,
    /** The last winner comes first. */
    private relays: string[],
  ) {}

  connect(number: number, station: Station, listener: ConnectionListener): void {
    const race = new Race(
      [...this.relays],
      new Timer(this.dialer.services.timers),
      (relay, own) => new Connection(this.dialer, relay, station, own),
      listener,
      (relay) => {
        this.relays = [...new Set([relay, ...this.relays])];
      },
    );
    this.races.set(number, race);
    race.advance();
  }

  resetDialTimeout(): void {
    for (const queue of this.dialer.queues.values()) queue.resetDialTimeout();
  }

  send(number: number, frame: UpFrame): void {
    this.races.get(number)?.winner?.send(frame);
  }

  /** Close all connections except `kept`. */
  keep(kept: readonly number[], isPolite = false): void {
    for (const [number, race] of this.races) {
      if (kept.includes(number)) continue;
      this.races.delete(number);
      const closed = race.close(isPolite);
      this.closing = this.closing.then(() => closed);
    }
  }
}
