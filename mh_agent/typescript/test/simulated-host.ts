/**
 * Cores for the simulator, which drives them over a pipe (tests/simulation/ports in the repository).
 *
 * A line of input is `[host, calls]`, and its answer has the result of the last call. Bytes travel as hex.
 * The Kotlin agent's SimulatedHost.kt must give the same answers.
 */

import { createInterface } from "node:readline";
import { type Clocks, Context, type Effect, type Outcome } from "../src/core/context.js";
import { Core, type Enrolment } from "../src/core/core.js";
import type { Delivery } from "../src/core/inbox.js";
import type { Outgoing } from "../src/core/outbox.js";
import { DEFAULT_SETTINGS, type Settings } from "../src/core/settings.js";
import { State } from "../src/core/state.js";
import { RoamcastError } from "../src/errors.js";
import { decodeDown } from "../src/wire/decode.js";
import { encodeUp } from "../src/wire/encode.js";
import type { Item, Kind, LiveMsg, Properties } from "../src/wire/frames.js";
import { Random } from "./random.js";

interface Start {
  records: Record<string, string>;
  enrolment: Enrolment;
  clocks: Clocks;
  seed: number;
  settings: Partial<Settings> & { pingIdle: number };
}
type Message = [body: string, to: string | null, kind: Kind, properties?: Properties];
type Calls = Record<string, (...values: never[]) => unknown>;

const bytesOf = (hex: string) => new Uint8Array(Buffer.from(hex, "hex"));
const withHex = (_: string, value: unknown) =>
  value instanceof Uint8Array ? Buffer.from(value).toString("hex") : value;
const outgoing = ([body, to, kind, properties]: Message): Outgoing => ({
  kind,
  to,
  body: bytesOf(body),
  properties: properties ?? null,
});
const plainOutcome = ({ message, state, reason = "", id = null }: Outcome) => ({ message, state, reason, id });
const plainContent = ({ sender, incarnation32, kind, topic, body }: Item | LiveMsg) => ({
  sender,
  incarnation32,
  kind,
  topic,
  body,
});

function plainEffect(effect: Effect): object {
  if (effect.type === "send") return { ...effect, frame: encodeUp(effect.frame) };
  return effect.type === "receipt" ? { ...effect, outcome: plainOutcome(effect.outcome) } : effect;
}

function plainDelivery(delivery: Delivery): object {
  if (delivery.type === "live") return { frame: { ...plainContent(delivery.frame), id: delivery.frame.id } };
  if (delivery.type === "notice") {
    const { type, sub, topic } = delivery.notice;
    return { notice: { type, sub, topic } };
  }
  const { item, entry, isOwn } = delivery;
  const { slot, n, number, hlc } = item;
  return { item: { ...plainContent(item), slot, n, number, hlc }, isRetained: entry.isRetained, isOwn };
}

function start(name: string, { records, enrolment, clocks, seed, settings }: Start): Calls {
  const state = new State(new Map(Object.entries(records).map(([key, hex]) => [key, bytesOf(hex)])), name);
  const random = new Random(seed);
  const context = new Context(name, { ...DEFAULT_SETTINGS, ...settings }, state, () => random.below(2 ** 32), clocks);
  const core = new Core(context, enrolment);
  return {
    setClocks: (now: number, hasJumped: boolean) =>
      core.setClocks({ now, wall: clocks.wall + now - clocks.now }, hasJumped),
    runTimers: () => (context.now >= core.nextDeadline ? core.runTimers() : undefined),
    resume: () => core.resume(),
    suspend: () => core.suspend(),
    reconnectIfDead: () => core.reconnectIfDead(),
    networkChanged: () => core.networkChanged(),
    move: (id: string) => core.move(id),
    leave: () => core.leave(),
    rejoin: () => core.rejoin(),
    accepted: (connection: number) => core.attachment.accepted(connection),
    established: (connection: number) => core.established(connection),
    lost: (connection: number, reason: string) => core.lost(connection, reason),
    receive(hex: string) {
      const frame = decodeDown(bytesOf(hex));
      if (frame) core.receive(context.connection, frame);
    },
    submit: (messages: Message[], ttl: number, key: string | null) =>
      core.submitOnce(messages.map(outgoing), ttl, { idempotencyKey: key ?? undefined }),
    sendLive: (message: Message, deadline: number) => plainOutcome(core.sendLive(outgoing(message), deadline, true)),
    receipts: () => core.host.outcomes.notStored().map((message) => plainOutcome(core.host.outcomes.find(message))),
    take() {
      const taken = core.take();
      return (
        taken && { ...plainDelivery(taken.delivery), number: taken.delivery.number, isRedelivered: taken.isRedelivered }
      );
    },
    acknowledge: (number: number) => core.host.inbox.acknowledge(number),
    flush() {
      const { changes, effects } = core.flush();
      return {
        changes: Object.fromEntries(changes),
        effects: effects.map(plainEffect),
        deadline: Math.ceil(core.nextDeadline),
        phase: core.attachment.phase,
      };
    },
  };
}

const hosts = new Map<string, Calls>();

function perform(host: string, [name, ...values]: [string, ...never[]]): unknown {
  if (name === "start") return void hosts.set(host, start(host, values[0] as never));
  const call = hosts.get(host)?.[name];
  if (!call) throw new Error(`${host} has no call ${name}`);
  return call(...values);
}

function answer(line: string): object {
  const [host, calls] = JSON.parse(line);
  try {
    let result: unknown;
    for (const call of calls) result = perform(host, call);
    return { result: result ?? null };
  } catch (error) {
    const isRefusal = error instanceof RoamcastError && error.code !== "state";
    return isRefusal ? { refusal: error.code } : { crash: (error as Error).stack };
  }
}

createInterface({ input: process.stdin }).on("line", (line) => console.log(JSON.stringify(answer(line), withHex)));
