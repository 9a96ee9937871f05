import type { Host } from "./host.js";
import type { Session } from "./session.js";

/**
 * The end of what waits for the host at one moment of a session, although new messages keep arriving.
 *
 * The answer to a later PING names a position that covers it.
 */
export class BacklogMark {
  private readonly pongsNeeded: number;
  private end: number | null = null;

  /** With `isAnswered`, the last PONG counts. */
  constructor(
    private readonly host: Host,
    readonly session: Session,
    isAnswered = false,
  ) {
    this.pongsNeeded = session.pongs.count + (isAnswered ? 0 : host.liveness.awaitsPong ? 2 : 1);
  }

  /** Whether a PING that was sent after the moment has been answered. */
  get isAnswered(): boolean {
    return this.session.pongs.count >= this.pongsNeeded;
  }

  get isReceived(): boolean {
    const { cursor, pages } = this.host.inbox;
    return this.isCoveredBy(cursor.received) && !pages.isAwaited;
  }

  /** Whether the application has acknowledged the backlog, and has been given all notices. */
  get isAcknowledged(): boolean {
    const { cursor, pages, notices } = this.host.inbox;
    return this.isCoveredBy(cursor.position) && !pages.unacknowledged && !notices.waiting.length;
  }

  private isCoveredBy(position: number): boolean {
    const { end } = this.session.pongs;
    if (!this.isAnswered) return false;
    if (end !== null) this.end = Math.min(end, this.end ?? end);
    return this.end !== null && position >= this.end;
  }
}
