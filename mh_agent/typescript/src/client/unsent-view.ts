/**
 * The list of unsent messages, in step with the views of the application's database.
 *
 * A request leaves the client's list when its reply is saved. That list is in memory, so a screen would lose the request
 * before it had read the reply from the database. This view therefore keeps it until the `SavedView`s have caught up.
 * They know of the reply by then, because the owner reports a saved event before it changes the list.
 * Any other message leaves at once, unless this tab may have missed its reply.
 *
 * This tab's own request is shown as its send resolves, because an application empties its field at that moment.
 */

import type { UnsentMessage } from "../agent/unsent.js";
import { decodeText, encodeText, equal } from "../wire/bytes.js";
import type { MessageKey } from "../wire/frames.js";
import type { Client } from "./client.js";
import type { SendRequest } from "./protocol.js";
import { sendObservers } from "./requests.js";
import { Rereader } from "./rereader.js";
import { savedViewsCaughtUp } from "./saved-view.js";
import type { ClientEvent, ClientReceipt } from "./snapshots.js";

/** The unsent messages. Until `isKnown`, the agent has not answered, and the list may lack any of them. */
export type UnsentList = readonly UnsentMessage[] & { readonly isKnown: boolean };

const NONE = listOf([], false);

export class UnsentView {
  private listed: readonly UnsentMessage[] = NONE;
  /** The messages that the client no longer lists, and whose replies may not have been read yet. */
  private leaving: readonly UnsentMessage[] = NONE;
  /** This tab's requests since the start of the latest read, which may lack them. */
  private recent: readonly UnsentMessage[] = NONE;
  private shown = NONE;
  private isKnown = false;
  private changed: (() => void) | null = null;
  /** The requests whose replies have been saved, as `recipient/key`, until a read shows that they have left. */
  private readonly answered = new Set<string>();
  /** How often this tab may have missed events since the last read: the calls of `onSaved` that came without one. */
  private gaps = 0;
  private readonly reader = new Rereader(() => this.read());

  constructor(private readonly client: Client) {}

  readonly current = () => (this.client.status.state === "signed-out" ? NONE : this.shown);

  /** It has one subscriber at a time. */
  readonly subscribe = (changed: () => void) => {
    const { client } = this;
    const removers = [
      client.observe((event) => this.note(event)),
      client.onSaved(() => this.gaps++),
      client.onUnsent(this.reader.request),
      client.onStatus(changed),
    ];
    sendObservers.set(client, (sendObservers.get(client) ?? new Set()).add(this.noteSend));
    this.gaps++; // it may have had a subscriber before
    this.changed = changed;
    this.reader.request();
    return () => {
      this.changed = null;
      for (const remove of removers) remove();
      sendObservers.get(client)?.delete(this.noteSend);
      this.reader.cancel();
    };
  };

  private readonly noteSend = (request: SendRequest, result: unknown) => {
    const added = without(requestsOf(request, result), this.listed);
    if (!added.length) return;
    this.recent = [...this.recent, ...added];
    this.follow([...this.listed, ...added]);
    this.reader.request();
  };

  private note(event: ClientEvent): void {
    if (event.type !== "live") this.gaps--;
    if (event.type === "message" && event.inReplyTo) this.answered.add([event.sender, ...event.inReplyTo].join("/"));
  }

  private async read(): Promise<boolean> {
    const [gaps, answered] = [this.gaps, [...this.answered]];
    this.recent = NONE;
    // After a failure, the status says why the client cannot answer, and the next agent causes another read.
    const listed = await this.client.unsent().catch(() => null);
    if (listed) {
      this.isKnown = true;
      this.follow([...listed, ...without(this.recent, listed)]);
      this.gaps -= gaps;
      for (const request of answered) this.answered.delete(request);
    }
    return true;
  }

  private follow(listed: readonly UnsentMessage[]): void {
    const added = without(listed, this.listed);
    // A new incarnation gives a waiting message another key.
    const isRenumbered = ({ key, body }: UnsentMessage) =>
      added.some((one) => one.key[1] !== key[1] && equal(one.body, body));
    const mayBeAnswered = ({ to, key }: UnsentMessage) =>
      to !== null && (this.gaps > 0 || this.answered.has([to, ...key].join("/")));
    const left = without(this.listed, listed).filter((message) => mayBeAnswered(message) && !isRenumbered(message));
    this.listed = listed;
    this.show([...without(this.leaving, listed), ...left]);
    if (left.length)
      void savedViewsCaughtUp(this.client).then(() => this.show(this.leaving.filter((one) => !left.includes(one))));
  }

  private show(leaving: readonly UnsentMessage[]): void {
    this.leaving = leaving;
    const all = [...leaving, ...this.listed];
    this.shown = listOf(leaving.length ? inOrderOfSending(all, this.shown) : all, this.isKnown);
    this.changed?.();
  }
}

function listOf(messages: UnsentMessage[], isKnown: boolean): UnsentList {
  return Object.defineProperty(messages, "isKnown", { value: isKnown }) as unknown as UnsentList;
}

/** Return the requests that a send has added. One with an idempotency key may repeat a request that has left the list. */
function requestsOf({ method, values, options }: SendRequest, result: unknown): UnsentMessage[] {
  const isDirect = method === "send" || method === "sendMany" || method === "reply";
  if (!isDirect || !options.expectsReply || options.deadline || options.idempotencyKey !== undefined) return [];
  const inReplyTo = method === "reply" ? (values[0] as MessageKey) : null;
  const common = {
    to: inReplyTo?.[0] ?? (values[0] as string),
    topic: null,
    headers: options.headers ?? {},
    inReplyTo,
  };
  const bodies = [values[1]].flat() as (string | Uint8Array)[];
  return ([result].flat() as ClientReceipt[]).flatMap(({ key, state, reason }, index) => {
    const given = bodies[index] ?? "";
    const body = typeof given === "string" ? encodeText(given) : given;
    return key ? [{ ...common, key, state, reason, body, text: decodeText(body) }] : [];
  });
}

function without(messages: readonly UnsentMessage[], others: readonly UnsentMessage[]): UnsentMessage[] {
  const keys = new Set(others.map(({ key }) => key.join("/")));
  return messages.filter(({ key }) => !keys.has(key.join("/")));
}

/** The numbers of incarnations are random, so they keep the order that they had `before`. */
function inOrderOfSending(messages: UnsentMessage[], before: readonly UnsentMessage[]): UnsentMessage[] {
  const incarnations = [...new Set([...before, ...messages].map(({ key }) => key[1]))];
  return messages.sort(
    ({ key: a }, { key: b }) => incarnations.indexOf(a[1]) - incarnations.indexOf(b[1]) || a[2] - b[2],
  );
}
