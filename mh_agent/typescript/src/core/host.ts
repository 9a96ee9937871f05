import type { Context } from "./context.js";
import { Identity } from "./identity.js";
import { Inbox } from "./inbox.js";
import { Listing } from "./listing.js";
import { Liveness } from "./liveness.js";
import { Outbox } from "./outbox.js";
import { Outcomes } from "./outcomes.js";

/** The parts of the core that outlive a session. */
export class Host {
  readonly identity: Identity;
  readonly inbox: Inbox;
  readonly outbox: Outbox;
  readonly outcomes: Outcomes;
  readonly liveness: Liveness;
  readonly listing: Listing;

  constructor(readonly context: Context) {
    this.identity = new Identity(context);
    this.inbox = new Inbox(context, (item) => this.identity.isOwn(item));
    this.outbox = new Outbox(context);
    this.outcomes = new Outcomes(context, this.identity, this.outbox);
    this.liveness = new Liveness(context, () => this.inbox.token.isValid);
    this.listing = new Listing(this.outbox);
  }

  /** Give the messages whose lifetime has ended before they could be sent the receipt `expired`. */
  expireUnsent(): void {
    for (const number of this.outbox.expire()) this.outcomes.fail(number, { state: "expired" });
  }

  /** Answer ASK with the host's own record of its progress, which replaces that of a lost station. */
  sendSeen(epoch: number): void {
    this.context.send({
      type: "seen",
      epoch,
      seen: this.inbox.cursor.seenPairs,
      ack: this.outbox.firstUnacked - 1,
      highestSent: this.outbox.highestSent,
      stored: [...this.outcomes.unreplicated],
    });
  }
}
