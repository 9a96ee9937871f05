/**
 * The drains of one agent. Two pushes can start two at once, so they take turns: none gets an event while another is
 * handling one, and only the last to end suspends the agent.
 */

import { DrainProgress } from "./drain-progress.js";
import type { Driver } from "./driver.js";
import type { DrainLoop } from "./receiver.js";
import { warn } from "./reminders.js";

export class ActiveDrains {
  private running = 0;
  /** `planned` from the start of a drain, `due` once one has ended, and `none` after `cancelSuspension`. */
  private suspension: "none" | "planned" | "due" = "none";

  constructor(
    private readonly driver: Driver,
    private readonly suspend: () => Promise<void>,
  ) {}

  /** The application has decided about the link itself, so the running drains leave it alone. */
  cancelSuspension(): void {
    this.suspension = "none";
  }

  begin(result: { complete: boolean; problem: string | null }, timeout: number): DrainLoop {
    const { driver } = this;
    driver.run((core) => core.resume());
    const progress = new DrainProgress(driver, timeout, false);
    if (this.suspension === "none") this.suspension = "planned";
    this.running++;
    return {
      condition: progress.next,
      end: async (isAtEnd) => {
        progress.stop();
        result.complete = isAtEnd && progress.isComplete;
        result.problem = isAtEnd ? progress.problem : "the loop was left before the drain had ended";
        if (isAtEnd && progress.missing) warn(driver.core, `${result.problem}`);
        if (isAtEnd && this.suspension === "planned") this.suspension = "due";
        if (--this.running === 0 && this.suspension === "due" && !driver.stopped) await this.suspend();
      },
    };
  }
}
