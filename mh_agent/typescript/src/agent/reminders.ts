/** What the agent tells an application that does not acknowledge its events. No text quotes a body. */

import type { Core } from "../core/core.js";
import type { Durable } from "../core/inbox.js";
import { isPresence, isSubscription } from "../wire/frames.js";

const REMEDY = "call ack() on each event when it is done";

export function blockedProblem({ acknowledgements }: Core): string | null {
  return acknowledgements.isBlocked ? `delivery has stopped, and waits for ${missing(acknowledgements.held)}` : null;
}

export function missing(count: number): string {
  return `${count} acknowledgement${count === 1 ? "" : "s"}; ${REMEDY}`;
}

export function warn({ context }: Core, text: string): void {
  console.warn(`roamcast: ${context.name}: ${text}`);
}

export class Reminders {
  /** Set if handlers acknowledge the events, so that the remedy does not apply. */
  isSilent = false;
  private wasBlocked = false;

  constructor(private readonly core: Core) {}

  /** Log a stopped delivery once. */
  update(): void {
    const problem = blockedProblem(this.core);
    const oldest = problem && !this.wasBlocked && !this.isSilent && this.core.acknowledgements.oldest;
    this.wasBlocked = problem !== null;
    if (oldest) warn(this.core, `${problem}; the oldest is ${nameOf(oldest)}`);
  }

  closed(): void {
    const { held } = this.core.acknowledgements;
    if (held && !this.isSilent)
      warn(this.core, `closed without ${missing(held)}; unacknowledged events come again in the next run`);
  }
}

function nameOf(delivery: Durable): string {
  if (delivery.type === "notice") return `the event "${delivery.notice.type}"`;
  const { kind, sender, incarnation32, number } = delivery.item;
  if (isSubscription(kind)) return "a subscription event";
  return isPresence(kind) ? "a presence event" : `the message ${sender}/${incarnation32}/${number}`;
}
