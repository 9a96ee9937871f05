/** The receipts of sent messages, and the index through which the agent updates them. */

import type { Numbered, Outcome, ReceiptState } from "../core/context.js";
import type { MessageId, MessageKey } from "../wire/frames.js";
import { Listeners, type WaitOptions } from "./waiting.js";

/** The receipts that are kept up to date after they have left `pending`, for durable and for live messages each. */
const SETTLED_MAX = 1000;

/** The outcome of a sent message. The agent updates it as it learns more. */
export interface Receipt {
  readonly state: ReceiptState;
  /** The cause of a refusal or a drop. */
  readonly reason: string;
  /** The host's sequence number for the message; negative for a live message. */
  readonly number: number;
  /** As `Message.key`; null for a live message. It changes if the host continues as a new incarnation. */
  readonly key: MessageKey | null;
  /** As `Message.id`, or null while the agent does not know it. */
  readonly id: MessageId | null;
  /** Whether the call that returned this receipt queued nothing, because its idempotency key was known. */
  readonly repeated: boolean;
  /** Wait until the state is no longer `pending`, or the agent stops. Return the state. */
  wait(options?: WaitOptions): Promise<ReceiptState>;
}

type Mutable = { -readonly [Key in keyof Receipt]: Receipt[Key] };

/** Return a view of `first` for a call that has repeated its key. */
export function repeatOf(first: Receipt): Receipt {
  const view = { ...first, repeated: true };
  for (const name of ["state", "reason", "number", "key", "id"] as const)
    Object.defineProperty(view, name, { get: () => first[name] });
  return view;
}

export class Receipts {
  readonly listeners = new Listeners<Receipt>();
  private readonly pending = new Map<string, Mutable>();
  private readonly settled = new Map<string, Mutable>();
  private readonly live = new Map<string, Mutable>();
  /** A second receipt of a message, which was asked for under its new number before the first had got that. */
  private readonly aliases = new WeakMap<Mutable, Mutable>();
  /** Receipts that were looked up with an outcome whose report may still be waiting for its write. */
  private readonly unreported = new WeakSet<Mutable>();

  constructor(
    private readonly name: string,
    private readonly waitFor: (condition: () => boolean, options?: WaitOptions) => Promise<unknown>,
  ) {}

  /** Return the message's receipt. A new one starts with this outcome. */
  of({ message, state, reason = "", id = null }: Outcome): Receipt {
    const known = this.find(message);
    if (known) return known;
    const receipt: Mutable = {
      state,
      reason,
      id,
      number: 0,
      key: null,
      repeated: false,
      wait: async (options) => {
        await this.waitFor(() => receipt.state !== "pending", options);
        return receipt.state;
      },
    };
    if (state !== "pending") this.unreported.add(receipt);
    this.index(receipt, message);
    return receipt;
  }

  update(outcome: Outcome): void {
    const { message, state, reason = "", id } = outcome;
    const known = this.find(message);
    const receipt: Mutable = known ?? this.of(outcome);
    const hasChanged = this.unreported.delete(receipt) || !known || known.state !== state;
    this.remove(message);
    Object.assign(receipt, { state, reason, id: id ?? receipt.id });
    this.index(receipt, message);
    if (hasChanged) this.listeners.emit(receipt);
  }

  renumber(message: Numbered, became: Numbered): void {
    const receipt = this.find(message);
    if (!receipt) return;
    const alias = this.find(became);
    if (alias) this.aliases.set(receipt, alias);
    this.remove(message);
    this.remove(became);
    this.index(receipt, became);
    this.listeners.emit(receipt);
  }

  private find(message: Numbered): Mutable | undefined {
    const text = message.join("/");
    return this.pending.get(text) ?? this.settled.get(text) ?? this.live.get(text);
  }

  private remove(message: Numbered): void {
    for (const index of [this.pending, this.settled, this.live]) index.delete(message.join("/"));
  }

  private index(receipt: Mutable, message: Numbered): void {
    receipt.number = message[1];
    receipt.key = receipt.number < 0 ? null : [this.name, ...message];
    const alias = this.aliases.get(receipt);
    if (alias) Object.assign(alias, receipt);
    const index = receipt.state === "pending" ? this.pending : receipt.key ? this.settled : this.live;
    index.set(message.join("/"), receipt);
    if (index !== this.pending && index.size > SETTLED_MAX) index.delete(index.keys().next().value ?? "");
  }
}
