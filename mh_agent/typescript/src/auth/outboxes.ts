/** Run a sender for each signed-out user whose messages are still on this device. */

import type { Setup } from "../client/environment.js";
import type { AskBackend } from "../client/revocation.js";
import { Sender } from "../client/sender.js";
import type { AuthRecord, Outbox, Saved } from "./record.js";
import type { Login, UserOutbox } from "./status.js";

interface Services {
  setupOf(user: string): Setup;
  checkRevoked(id: string | undefined): AskBackend | undefined;
  /** Called when `status` may have changed. */
  changed(): void;
  /** Called when a sender has changed the record, and when it has failed to. */
  written(): void;
  failed(): void;
}

export class Outboxes {
  private readonly senders = new Map<string, Sender>();
  private latest: readonly Outbox[] = [];

  constructor(
    private readonly record: AuthRecord<Login>,
    private readonly services: Services,
  ) {}

  get status(): UserOutbox[] {
    return this.latest.map((outbox) => ({
      user: outbox.user,
      ...(this.senders.get(nameOf(outbox))?.status ?? outbox.status),
    }));
  }

  senderOf(user: string): Sender | undefined {
    const outbox = this.latest.find((one) => one.user === user);
    return outbox && this.senders.get(nameOf(outbox));
  }

  /** Start and stop senders, so that they match the record. */
  follow(outboxes: readonly Outbox[]): void {
    this.latest = outboxes;
    const due = new Map(outboxes.filter((one) => !one.isEnded && !one.discardedAt).map((one) => [nameOf(one), one]));
    for (const [name, sender] of this.senders) {
      if (due.has(name)) continue;
      sender.stop();
      this.senders.delete(name);
    }
    for (const [name, outbox] of due) if (!this.senders.has(name)) this.senders.set(name, this.start(outbox));
  }

  private start(outbox: Outbox): Sender {
    const { services } = this;
    // One write decides the race with a new sign-in: either that has taken the ids, or they are to be revoked.
    const release = () =>
      this.change(outbox, (current, { unrevoked }) => [{ ...current, ids: [] }, [...unrevoked, ...current.ids]]);
    const checkRevoked = services.checkRevoked(outbox.ids[0]);
    const sender = new Sender(services.setupOf(outbox.user), outbox.status, { checkRevoked, release });
    sender.changes.add(services.changed);
    const finish = async (isEnded: boolean) => {
      if (!isEnded) return;
      const { status } = sender;
      await this.change(outbox, (current, { unrevoked }) => [
        status.failed ? { ...current, status, isEnded } : null,
        unrevoked,
      ]);
    };
    sender.done.then(finish).then(services.written, () => {
      this.senders.delete(nameOf(outbox));
      services.failed();
    });
    return sender;
  }

  /** Replace or remove an entry, and set the ids to revoke. Return false if the record no longer has that entry. */
  private async change(
    outbox: Outbox,
    change: (current: Outbox, saved: Saved<Login>) => [Outbox | null, string[]],
  ): Promise<boolean> {
    let isFound = false;
    await this.record.update((saved) => {
      const current = saved.outboxes.find((one) => nameOf(one) === nameOf(outbox));
      isFound = !!current;
      if (!current) return null;
      const [next, unrevoked] = change(current, saved);
      return { outboxes: saved.outboxes.flatMap((one) => (one === current ? (next ?? []) : one)), unrevoked };
    });
    return isFound;
  }
}

function nameOf({ user, since }: Outbox): string {
  return `${since}/${user}`;
}
