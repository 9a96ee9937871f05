/**
 * Who is signed in on this installation. See docs/reference/typescript.md.
 *
 * A sign-out has these steps. Each can be repeated, and any tab or later start continues from the saved record.
 *
 * 1. The record is marked as ending. From then on, no tab shows the user's client or enrols a key for it.
 * 2. The client erases what it has received. It keeps its key only if its outbox is not empty.
 * 3. The application erases its own data.
 * 4. The record forgets the login, apart from its id. The next user can now sign in.
 * 5. A `Sender` sends any outbox, and erases the key. Until then, a new login of the same user inherits the host.
 * 6. The backend revokes the id. Before step 5, this would stop the messages that are being sent.
 *
 * A new login of the same user takes steps 1, 3 and 4, and keeps the host. If that host's login expires, signing in
 * again is routine, so step 3 is put off until the sign-out.
 */

import { servicesOf } from "../agent/platform.js";
import { CALLBACK_TIMEOUT, retryDelay, stillRunning } from "../agent/time-limits.js";
import { Timer } from "../agent/timers.js";
import { Listeners } from "../agent/waiting.js";
import { type Client, type SignOutOptions, signOutRequest } from "../client/client.js";
import type { Activity, Channel, Environment } from "../client/environment.js";
import type { ClientOptions, EnrolRequest, LoginFacts } from "../client/options.js";
import { secondsToSend } from "../client/protocol.js";
import { setupOf } from "../client/registry.js";
import type { AskBackend, Revocation } from "../client/revocation.js";
import { isSame } from "../client/snapshots.js";
import { messageOf, RoamcastError } from "../errors.js";
import { Outboxes } from "./outboxes.js";
import { AuthRecord, type Change, type Outbox, type Saved } from "./record.js";
import { Revocations, type Revoke } from "./revocations.js";
import { type AuthStatus, type Login, UNKNOWN } from "./status.js";

/** @internal */
export const AUTH_STORAGE = "roamcast-auth";

export interface AuthOptions<L extends Login = Login> extends Omit<ClientOptions, "user" | "enrol" | "adopt"> {
  /**
   * Ask the backend to enrol the key for this login, as for `createClient`. It is not called once the login has ended.
   */
  enrol(request: EnrolRequest, login: L): ReturnType<ClientOptions["enrol"]>;
  /**
   * Erase the application's own data of a login that has ended. It is repeated until it succeeds.
   *
   * If logins expire, a new login of the same user keeps the data. The sign-out then calls this once for each of their
   * ids, with the other fields of the last login.
   *
   * Several tabs may call it, and nobody can sign in until it has succeeded. After 30 s, `problem` reports that it is
   * still running. It must not await `signIn` or `signOut`, which wait for it. Use the argument `login`, because `load`
   * only returns the state `signing-out` to it, and may take those 30 s.
   */
  erase?: ((login: L) => unknown) | undefined;
  /**
   * Ask the backend to end a login and revoke its host. It is repeated, also at later starts, after an error, 30 s, or
   * a response that is not `ok`.
   *
   * It is called once the outbox has been sent, for each login that has used the host. It delays no sign-in, and can be
   * called again after it has succeeded.
   */
  revoke?: Revoke | undefined;
  /**
   * Ask the backend whether it has revoked the host that the login `id` has enrolled. Return null if it has not.
   *
   * It is called, and repeated, while the stations refuse the key of a host whose login has ended. Without it, the
   * messages of a signed-out user stay pending, with the problem `key-refused`.
   */
  checkRevoked?: ((id: string, context: { signal: AbortSignal }) => Promise<Revocation | null>) | undefined;
}

export interface SignOutResult {
  /** The messages of `unsent` that the option `discard` has erased. */
  discarded: number;
  /** The messages that are still being sent. */
  pending: number;
}

/**
 * The sign-in of one user at a time, shared by all tabs and the service worker. It starts at its first call or
 * listener.
 *
 * The login is saved in a database named `roamcast-auth`.
 */
export class Auth<L extends Login = Login> {
  private current: AuthStatus<L> = UNKNOWN;
  /** The login for which this tab has made a client. */
  private held: { login: L; client: Client } | null = null;
  private readonly listeners = new Listeners<AuthStatus<L>>();
  private readonly record: AuthRecord<L>;
  private readonly revocations: Revocations;
  private readonly outboxes: Outboxes;
  /** What the latest sign-out has discarded, if this tab took part in it. */
  private discarded = 0;
  private readonly retry: Timer;
  private readonly watchdog: Timer;
  /** Called when `erase` has exceeded `CALLBACK_TIMEOUT`. */
  private readonly overdue = new Listeners<AuthStatus<L>>();
  private readonly createdAt = Date.now();
  private failures = 0;
  private steps: Promise<unknown> = Promise.resolve();
  private channel: Channel | undefined;
  private isStarted = false;
  /** True while the caller of `load` is known to be `erase`, and while `erase` is overdue. */
  private mustNotWait = false;

  /** @internal */
  constructor(
    private readonly options: AuthOptions<L>,
    private readonly environment: Environment,
    private readonly createClient: (options: Pick<ClientOptions, "user" | "enrol" | "checkLogin">) => Client,
    environmentOf: (options: Pick<ClientOptions, "user" | "enrol">) => Environment,
  ) {
    for (const name of ["enrol", "erase", "revoke", "checkRevoked"] as const) {
      const isOmitted = name !== "enrol" && options?.[name] === undefined;
      if (typeof options?.[name] !== "function" && !isOmitted)
        throw new TypeError(`the option ${name} must be a function`);
    }
    const { timers } = servicesOf(options);
    this.retry = new Timer(timers);
    this.watchdog = new Timer(timers);
    this.record = new AuthRecord(environment, timers, () => this.channel?.post({ type: "hello" }));
    this.revocations = new Revocations(options.revoke, this.record, timers, () => this.retryLater());
    this.outboxes = new Outboxes(this.record, {
      setupOf: (user) => setupOf({ ...options, user, enrol: refuse }, environmentOf({ user, enrol: refuse })),
      checkRevoked: (id) => this.askAbout(id),
      changed: () => this.publish(this.current),
      written: this.refresh,
      failed: () => this.retryLater(),
    });
  }

  /** @internal This keeps Vue's proxies out, as for `Client`. */
  get [Symbol.toStringTag](): string {
    return "RoamcastAuth";
  }

  /** The same object until something changes. Reading it does not start anything. */
  get status(): AuthStatus<L> {
    return this.current;
  }

  /** Call `listener` whenever the status changes. Return a function that stops that. */
  onStatus(listener: (status: AuthStatus<L>) => void): () => void {
    if (typeof listener !== "function") throw new TypeError("a listener must be a function");
    const remove = this.listeners.add((status) => listener(status));
    this.start();
    return () => void remove();
  }

  /**
   * Read who is signed in, complete any sign-out that was interrupted, and return the status.
   *
   * `erase` may await this. A call therefore returns the state `signing-out` once `erase` has taken 30 s. Only a call
   * before the first `await` of `erase` can be told from those of other code, and it returns that state at once.
   */
  load(): Promise<AuthStatus<L>> {
    if (this.mustNotWait) return Promise.resolve(this.current);
    return new Promise((resolve, reject) => {
      const remove = this.overdue.add(resolve);
      void this.step(() => null)
        .then(resolve, reject)
        .then(remove);
    });
  }

  /**
   * Sign a user in, in all tabs, and return the client.
   *
   * A call with the current `user` and `id` updates the other fields, such as a token. A new `id` of the same user
   * keeps the host and its messages, also after a sign-out whose outbox is still being sent. Another user is signed out
   * first. A renewal that has failed is repeated at once.
   */
  async signIn(login: L): Promise<Client> {
    for (const name of ["user", "id"] as const) {
      if (typeof login?.[name] !== "string" || !login[name])
        throw new TypeError(`a login needs ${name}, which must be a string that is not empty`);
    }
    for (;;) {
      const status = await this.step((saved) => {
        if (!saved.login) return beginningOf(saved, login);
        if (isLogin(saved, login)) return saved.ending ? null : { login };
        const isHeir = saved.login.user === login.user;
        return endingOf(saved, isHeir ? { leave: false, timeout: 0, heir: login } : undefined);
      });
      if (status.state !== "signed-in" || !isLogin(status, login)) continue;
      status.client.retryRenewal();
      return status.client;
    }
  }

  /**
   * End the user's access, and erase what was received and the application's data. This also works offline.
   *
   * All tabs have the state `signing-out` until `erase` has returned. If the call rejects in that state, the remaining
   * steps are tried again by themselves. The outbox is then sent, however long that takes, and `revoke` is called after
   * that. Only this call waits for the outbox, and for `timeout` at most.
   */
  async signOut(options?: Pick<SignOutOptions, "discard" | "leave" | "timeout">): Promise<SignOutResult> {
    const { discard, leave, timeout } = signOutRequest({ ...options, erase: true });
    const start = Date.now();
    let user = this.current.login?.user;
    let hasHeir = false;
    const shown = this.current.login;
    const { discarded } = await this.step((saved) => {
      // A tab that has not heard of a later sign-in yet must not end that one.
      if (shown && !isLogin(saved, shown)) return null;
      user = saved.login?.user;
      hasHeir = !!saved.ending?.heir;
      return endingOf(saved, { discard, leave, timeout });
    });
    if (hasHeir) return this.signOut(options); // that step has only completed a change of login
    if (user === undefined) return { discarded, pending: 0 };
    // Another tab may have begun this sign-out without `discard`.
    if (discard) return { discarded: discarded + (await this.discard(user)), pending: 0 };
    const sender = this.outboxes.senderOf(user);
    await sender?.settled(timeout - (Date.now() - start) / 1000);
    return { discarded, pending: sender?.status.pending ?? 0 };
  }

  /** Erase the messages that a signed-out user has left on this device, revoke that host, and return their number. */
  async discard(user: string): Promise<number> {
    if (typeof user !== "string") throw new TypeError("discard needs the id of a user, as in status.outboxes");
    let count = 0;
    await this.step(({ outboxes }) => {
      const found = outboxes.find((one) => one.user === user && !one.discardedAt);
      if (!found) return null;
      const { pending, failed } = this.outboxes.senderOf(user)?.status ?? found.status;
      count = pending + failed;
      const discardedAt = Math.max(Date.now(), found.since + 1);
      return { outboxes: outboxes.map((one) => (one === found ? { ...one, discardedAt } : one)) };
    });
    return count;
  }

  private start(): void {
    if (this.isStarted) return;
    this.isStarted = true;
    let before: Activity = "frozen";
    const onActivity = (activity: Activity) => {
      if (activity === "frozen") {
        this.channel?.close(); // which would keep the page out of the back/forward cache
        this.channel = undefined;
      } else if (before === "frozen" || activity === "visible") {
        this.channel ??= this.environment.openChannel?.(this.refresh);
        this.refresh();
      }
      before = activity;
    };
    this.environment.watch?.(onActivity, this.refresh);
  }

  /** The status reports a failure. */
  private readonly refresh = (): void => void this.step(() => null).catch(() => {});

  /** After this tab's earlier steps, apply `change` to the record, and do what the record then requires. */
  private step(change: Change<L>): Promise<AuthStatus<L>> {
    const done = this.steps.then(async () => {
      try {
        await this.follow(await this.record.update(change));
      } catch (error) {
        this.publish({ ...this.current, problem: messageOf(error) });
        this.retryLater();
        throw error;
      }
      return this.current;
    });
    this.steps = done.catch(() => {});
    this.start();
    return done;
  }

  private async follow(first: Saved<L>): Promise<void> {
    let saved = first;
    for (;;) {
      const { held } = this;
      const { login } = saved;
      const unwanted = saved.outboxes.find(({ discardedAt }) => discardedAt);
      this.outboxes.follow(saved.outboxes);
      if (held && !isLogin(saved, held.login)) {
        saved = await this.abandon(held.login, held.client);
      } else if (login && saved.ending) {
        saved = await this.finishSignOut(login, saved.ending);
      } else if (unwanted) {
        saved = await this.eraseOutbox(unwanted);
      } else if (login && held?.client.status.state === "signed-out") {
        // A service worker's client ends so if no page has enrolled the device yet. In a page, the application has
        // called the client's own `signOut`.
        if (this.environment.isServiceWorker) this.held = null;
        else saved = await this.record.update((latest) => (isLogin(latest, login) ? endingOf(latest) : null));
      } else {
        break;
      }
    }
    const { login, continued, unrevoked } = saved;
    if (login) {
      this.discarded = 0;
      const dataKey = continued[0] ?? login.id;
      this.publish({ ...UNKNOWN, state: "signed-in", login, dataKey, client: this.clientOf(login) });
    } else {
      this.publish({ ...UNKNOWN, state: "signed-out", discarded: this.discarded });
    }
    this.revocations.attempt(unrevoked);
    if (!unrevoked.length) this.failures = 0;
  }

  private async finishSignOut(login: L, ending: NonNullable<Saved<L>["ending"]>): Promise<Saved<L>> {
    const timeout = secondsToSend(ending, this.createdAt);
    const { since, leave, discard, heir } = ending;
    const options = { erase: !heir, discard, timeout, leave, joins: !timeout };
    const show = (state: "starting" | "signing-out") =>
      this.publish({ ...UNKNOWN, state, problem: this.current.problem });
    show(heir && this.current.state !== "signing-out" ? "starting" : "signing-out");
    const client = this.clientOf(login);
    try {
      await client.signOut({ ...options, reference: since });
    } catch (error) {
      if (hasEnded(client)) this.held = null; // the next attempt needs a new client
      throw error;
    }
    this.discarded = client.status.discarded;
    const status = client.left;
    const keepsData = !!heir && client.keptExpiringHost;
    if (!keepsData) show("signing-out");
    let saved = await this.record.read();
    // Another tab may have finished meanwhile, and the user may have signed in again.
    if (isLogin(saved, login)) {
      const unerased = [...saved.continued, login.id];
      if (!keepsData) for (const id of unerased) await this.erase({ ...login, id });
      saved = await this.record.update((latest) => {
        if (!isLogin(latest, login) || latest.ending?.since !== since) return null;
        const ids = [...latest.inherited, login.id];
        if (heir) return { login: heir, ending: null, inherited: ids, continued: keepsData ? unerased : [] };
        const ended = { login: null, ending: null, inherited: [], continued: [] };
        if (!status.pending && !status.failed) return { ...ended, unrevoked: [...latest.unrevoked, ...ids] };
        return { ...ended, outboxes: [...latest.outboxes, { user: login.user, since, ids, status }] };
      });
    }
    this.held = null;
    return saved;
  }

  private async eraseOutbox({ user, since, discardedAt }: Outbox): Promise<Saved<L>> {
    const client = this.createClient({ user, enrol: refuse, checkLogin: refuse });
    await client.signOut({ discard: true, timeout: 0, reference: discardedAt }).finally(() => client.close());
    return this.record.update(({ outboxes, unrevoked }) => {
      const found = outboxes.find((one) => one.user === user && one.since === since);
      return found
        ? { outboxes: outboxes.filter((one) => one !== found), unrevoked: [...unrevoked, ...found.ids] }
        : null;
    });
  }

  /** A slow erasure is reported and never given up, because the next user must not find the data. */
  private async erase(login: L): Promise<void> {
    this.mustNotWait = true;
    this.watchdog.set(1000 * CALLBACK_TIMEOUT, () => {
      this.mustNotWait = true;
      this.publish({ ...this.current, problem: stillRunning("erase") });
      this.overdue.emit(this.current);
    });
    try {
      const erased = this.options.erase?.(login);
      this.mustNotWait = false;
      await erased;
    } finally {
      this.mustNotWait = false;
      this.watchdog.clear();
    }
  }

  /**
   * Drop the client of a login that the record no longer has. Another tab has signed it out, or the browser has cleared
   * its storage. In the second case the backend has not been told, so the id is revoked once more.
   */
  private async abandon(login: L, client: Client): Promise<Saved<L>> {
    this.publish(UNKNOWN);
    await client.close({ timeout: 0 });
    const saved = await this.record.update(({ unrevoked, inherited, outboxes }) => {
      const known = [...unrevoked, ...inherited, ...outboxes.flatMap(({ ids }) => ids)];
      const isKnown = known.includes(login.id) || client.status.state === "signed-out";
      return isKnown ? null : { unrevoked: [...unrevoked, login.id] };
    });
    this.held = null;
    return saved;
  }

  private clientOf(login: L): Client {
    if (this.held && this.held.client.status.state !== "closed") return this.held.client;
    const client = this.createClient({
      user: login.user,
      enrol: (request) => this.enrol(request, login),
      checkLogin: async (): Promise<LoginFacts> => {
        const [first] = (await this.check(login)).inherited;
        return { id: login.id, isHeir: first !== undefined, checkRevoked: this.askAbout(first) };
      },
    });
    this.held = { login, client };
    client.onStatus(({ state }) => {
      if (client !== this.current.client) return;
      if (state === "signed-out") this.refresh();
      else this.publish(this.current);
    });
    return client;
  }

  /** A login that enrols a host of its own has no more use for an inherited one. A renewal keeps the host. */
  private async enrol(request: EnrolRequest, login: L): ReturnType<ClientOptions["enrol"]> {
    const saved = await this.check(login);
    if (saved.inherited.length && request.host === undefined) {
      await this.record.update((latest) =>
        isLogin(latest, login) ? { inherited: [], unrevoked: [...latest.unrevoked, ...latest.inherited] } : null,
      );
      this.refresh();
    }
    return this.options.enrol(request, saved.login as L);
  }

  private askAbout(id: string | undefined): AskBackend | undefined {
    const { checkRevoked } = this.options;
    return checkRevoked && id !== undefined ? async (signal) => checkRevoked(id, { signal }) : undefined;
  }

  /** Return the record, or throw if the login has ended. A tab that was frozen may not have heard of that. */
  private async check(login: L): Promise<Saved<L>> {
    const saved = await this.record.read();
    const mayUseKey = !saved.ending || secondsToSend(saved.ending, this.createdAt) > 0;
    if (isLogin(saved, login) && mayUseKey) return saved;
    if (this.current.state === "signed-in") this.refresh();
    throw new RoamcastError("signed-out", "the user has signed out");
  }

  private retryLater(): void {
    this.retry.set(1000 * retryDelay(++this.failures), this.refresh);
  }

  private publish(given: AuthStatus<L>): void {
    const signInRequired = !!given.client?.status.signInRequired;
    const status = { ...given, signInRequired, outboxes: this.outboxes.status };
    const { client, ...rest } = status;
    const { client: clientBefore, ...before } = this.current;
    if (client === clientBefore && isSame(rest, before)) return;
    this.current = status;
    this.listeners.emit(status);
  }
}

function isLogin({ login }: { login: Login | null }, other: Login): boolean {
  return login?.id === other.id && login.user === other.user;
}

function hasEnded({ status }: Client): boolean {
  return status.state === "signed-out" || status.state === "closed";
}

async function refuse(): Promise<never> {
  throw new RoamcastError("signed-out", "the user has signed out");
}

/** Return the change that signs a user in, who takes over any outbox of their own, unless that is being discarded. */
function beginningOf<L extends Login>({ outboxes }: Saved<L>, login: L): Partial<Saved<L>> | null {
  const own = outboxes.find(({ user }) => user === login.user);
  if (own?.discardedAt) return null;
  return { login, inherited: own?.ids ?? [], outboxes: outboxes.filter((one) => one !== own) };
}

/** Return the change that begins the sign-out of the saved login, unless there is none or it has begun. */
function endingOf<L extends Login>(
  { login, ending }: Saved<L>,
  {
    timeout,
    leave,
    discard,
    heir,
  }: { timeout: number; leave: boolean; discard?: boolean | undefined; heir?: L } = signOutRequest(),
) {
  const since = Date.now();
  return login && !ending ? { ending: { since, until: since + 1000 * timeout, leave, discard, heir } } : null;
}
