/** Tell the backend of each login that has ended, until it has answered. */

import { CALLBACK_TIMEOUT, within } from "../agent/time-limits.js";
import type { Timers } from "../agent/timers.js";
import { abortable } from "../agent/waiting.js";
import type { AuthRecord } from "./record.js";
import type { Login } from "./status.js";

export type Revoke = (id: string, context: { signal: AbortSignal }) => unknown;

export class Revocations {
  private readonly underWay = new Set<string>();

  /** `failed` is called when an attempt has to be repeated. */
  constructor(
    private readonly revoke: Revoke | undefined,
    private readonly record: AuthRecord<Login>,
    private readonly timers: Timers,
    private readonly failed: () => void,
  ) {}

  /** Start an attempt for each id that has none under way in this tab. */
  attempt(ids: readonly string[]): void {
    for (const id of ids.filter((one) => !this.underWay.has(one))) {
      this.underWay.add(id);
      void this.send(id)
        .finally(() => this.underWay.delete(id))
        .catch(this.failed);
    }
  }

  private async send(id: string): Promise<void> {
    const ask = async (signal: AbortSignal) => {
      const answer = await this.revoke?.(id, { signal });
      return (answer as { ok?: unknown } | null | undefined)?.ok !== false;
    };
    const isRevoked = await within(this.timers, CALLBACK_TIMEOUT, (signal) => abortable(ask(signal), signal));
    if (!isRevoked) throw new Error("the backend has not confirmed the revocation");
    await this.record.update(({ unrevoked }) =>
      unrevoked.includes(id) ? { unrevoked: unrevoked.filter((one) => one !== id) } : null,
    );
  }
}
