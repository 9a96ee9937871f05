/**
 * The application's queries for the host's subscriptions, which a PING asks and its PONG answers.
 *
 * A query waits until a station has acknowledged the messages before it, so the answer includes every earlier change.
 * Queries are numbered from 1, and the answer to one also answers those before it.
 */

import type { Pong } from "../wire/frames.js";
import type { Outbox } from "./outbox.js";

export class Listing {
  private asked = 0;
  private answered = 0;
  /** The sequence number of the last message before the last query. */
  private after = 0;
  private topics: readonly string[] = [];

  constructor(private readonly outbox: Outbox) {}

  ask(): number {
    this.follow();
    return ++this.asked;
  }

  /** Let the open query follow the outbox as it is now, for example after it was renumbered. */
  follow(): void {
    this.after = this.outbox.highest;
  }

  /** The query for the next PING, or 0. */
  get due(): number {
    return this.asked > this.answered && this.outbox.firstUnacked > this.after ? this.asked : 0;
  }

  receive({ query, topics }: Pong): void {
    if (query <= this.answered || query > this.asked) return;
    this.answered = query;
    this.topics = topics;
  }

  answer(query: number): string[] | null {
    return query <= this.answered ? [...this.topics] : null;
  }
}
