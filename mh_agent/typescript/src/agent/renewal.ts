/**
 * Keep the pass of a login that expires up to date (docs/internals/host-link.md, "Logins that expire").
 *
 * A renewal is due at half of the pass's lifetime, and while the stations refuse the pass. Every call is followed by a
 * back-off, which ends only when a pass with a later end has had a session, or has come before any refusal. A backend
 * that returns a cached token, a pass that no station accepts, or no pass therefore causes no loop.
 */

import { NEVER, SECOND } from "../core/settings.js";
import { messageOf, SignInRequired } from "../errors.js";
import { equal, readBigEndian } from "../wire/bytes.js";
import { askBackend, type CredentialSource } from "./backend.js";
import { type Holder, renewedPass } from "./credential.js";
import type { Driver } from "./driver.js";

/** The shortest time from a pass's arrival to its renewal. */
const INTERVAL_MIN = SECOND / 2;
/** Each pause is between half of its limit and the whole. The limit doubles from 1 s up to BACKOFF_MAX. */
const BACKOFF_MAX = 60 * SECOND;
const AFTER_REFUSAL = 600 * SECOND;

export class Renewal {
  /** True from a refusal by the backend until the next renewal. */
  signInRequired = false;
  private source: CredentialSource | undefined;
  /** The middle of the pass's lifetime, and the end of the back-off, on the driver's clock. */
  private dueAt = NEVER;
  private notBefore = 0;
  private attempts = 0;
  /** Why the last call has brought no pass. */
  private failure: string | null = null;
  private call: AbortController | null = null;
  /** Whether the newest pass ends later than the one before, and no session has shown yet that it is accepted. */
  private isUntried = false;
  private hasHadSession = false;
  /** Whether `hurry` was called during the current or the last call. */
  private isHurried = false;

  constructor(
    private readonly driver: Driver,
    private readonly holder: Holder,
  ) {}

  /** Renew from `source` from now on. The device's clock may be wrong, so it can only shorten the first wait. */
  start(source: CredentialSource, signInRequired: boolean): void {
    const { attachment, context } = this.driver.core;
    this.source = source;
    this.signInRequired = signInRequired;
    if (attachment.login.length) {
      const { until, half } = termsOf(attachment.login);
      this.dueAt = context.now + Math.min(half, until - half - context.clocks.wall);
    }
    this.driver.changes.add(() => this.update());
  }

  /** The cause and the remedy, if the application or its user has to know them. */
  get problem(): string | null {
    const { lapse } = this.driver.core.attachment;
    if (this.signInRequired)
      return `the login could not be renewed${this.failure ? ` (${this.failure})` : ""}; sign in again`;
    if (lapse === null) return null;
    const progress = this.failure ? `its renewal has failed, and is repeated: ${this.failure}` : "it is being renewed";
    return `the login has lapsed (${lapse}); ${this.source ? progress : "fetch a new credential, and call renew()"}`;
  }

  /** Use the pass of a new credential, and return whether it has one. Throws RoamcastError, and then changes nothing. */
  accept(credential: string): boolean {
    const login = renewedPass(credential, this.holder);
    return this.driver.run((core) => {
      if (!login.length) return false;
      const { attachment, context } = core;
      this.signInRequired = false;
      this.failure = null;
      if (equal(login, attachment.login)) return true;
      const { until, half } = termsOf(login);
      this.dueAt = context.now + Math.max(half, INTERVAL_MIN);
      this.isUntried = until > termsOf(attachment.login).until;
      if (this.isUntried && attachment.lapse === null) this.endBackOff();
      core.renewLogin(login);
      return true;
    });
  }

  /** End the back-off, because a call may succeed now. A call that is under way is repeated at once if it fails. */
  hurry(): void {
    if (!this.source || this.driver.stopped) return;
    if (this.call) this.isHurried = true;
    else this.endBackOff();
    this.driver.run(({ context }) => this.driver.wakeAt(context.now));
  }

  private endBackOff(): void {
    this.attempts = this.notBefore = 0;
  }

  private update(): void {
    const { driver } = this;
    const { phase, lapse } = driver.core.attachment;
    if (driver.stopped) this.call?.abort();
    if (driver.stopped || phase === "off" || phase === "ended") return;
    if (phase === "open") {
      if (this.isUntried) this.endBackOff();
      this.isUntried = false;
      this.hasHadSession = true;
    } else if (lapse !== null && this.hasHadSession) {
      this.hasHadSession = false;
      this.notBefore = 0; // a cached token has ended too, so the backend now has another answer
    }
    if (this.call) return;
    const at = Math.max(this.notBefore, lapse !== null || this.signInRequired ? 0 : this.dueAt);
    if (at > driver.core.context.now) driver.wakeAt(at);
    else void this.fetch();
  }

  private async fetch(): Promise<void> {
    const { driver } = this;
    const { context } = driver.core;
    let limit = Math.min(BACKOFF_MAX, SECOND * 2 ** this.attempts++);
    // A callback that saves its token with `signIn` hurries every call, so only the first of a series is repeated.
    const isRepeat = this.isHurried;
    this.isHurried = false;
    this.call = new AbortController();
    try {
      const credential = await askBackend(this.source as CredentialSource, driver.timers, this.call.signal);
      if (!this.accept(credential)) {
        this.signInRequired = false;
        this.dueAt = NEVER; // the login no longer expires, unless a station says so
        this.failure = "the new credential has no pass, so the backend must enrol with valid_until";
      }
    } catch (error) {
      this.failure = messageOf(error);
      if (error instanceof SignInRequired) {
        this.signInRequired = true;
        if (!this.isHurried) limit = AFTER_REFUSAL;
      }
    }
    this.call = null;
    if (driver.stopped) return;
    driver.run(() => {
      if (this.isHurried && !isRepeat) this.notBefore = 0;
      else if (this.attempts) this.notBefore = context.now + limit / 2 + context.randomUpTo(limit / 2);
    });
    driver.changes.emit();
  }
}

/** Return the end of a pass and half of its lifetime, in microseconds. Both are 0 without a pass. */
function termsOf(login: Uint8Array): { until: number; half: number } {
  const timeAt = (offset: number) => readBigEndian(login.subarray(offset, offset + 8)) * SECOND;
  return { until: timeAt(10), half: (timeAt(10) - timeAt(2)) / 2 };
}
