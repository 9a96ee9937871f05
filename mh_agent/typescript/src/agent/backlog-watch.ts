/** Whether the application is still working through the events that were waiting when the session began. */

import { BacklogMark } from "../core/backlog.js";
import type { Session } from "../core/session.js";
import type { Driver } from "./driver.js";
import { Timer } from "./timers.js";
import { Listeners } from "./waiting.js";

/** The stream need not reach the end that a PONG has named, so a silent station is asked again. */
const PROBE_MS = 1000;

export class BacklogWatch {
  /** Called when a session has caught up. */
  readonly caughtUp = new Listeners<void>();
  private mark: BacklogMark | null = null;
  private currentIn: Session | null = null;
  private readonly prober: Timer;

  constructor(private readonly driver: Driver) {
    this.prober = new Timer(driver.timers);
    driver.changes.add(() => this.update());
  }

  get isCatchingUp(): boolean {
    const { session } = this.driver.core;
    return !this.driver.stopped && session !== null && session !== this.currentIn;
  }

  private update(): void {
    const { session, host, acknowledgements } = this.driver.core;
    this.prober.clear();
    if (!session || !this.isCatchingUp) return;
    if (this.mark?.session !== session) this.mark = new BacklogMark(host, session);
    const { inbox, liveness } = host;
    const probe = () => this.driver.run((core) => core.session?.askForBacklog());
    if (!this.mark.isAnswered) {
      if (session.isHandlingFirstMessages) this.prober.set(PROBE_MS, probe);
      else if (!liveness.awaitsPong) probe();
    } else if (this.mark.isAcknowledged && !inbox.hasOlderEntries && !acknowledgements.parking.events.size) {
      this.currentIn = session;
      this.caughtUp.emit();
    } else if (!inbox.unacknowledged) {
      this.prober.set(PROBE_MS, probe);
    }
  }
}
