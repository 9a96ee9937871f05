/**
 * Cores for the simulator, which drives them over a pipe (tests/simulation/typescript/core.py in the repository).
 *
 * A line of input is `[host, calls]`, and its answer has the result of the last call. Bytes travel as hex.
 */

import { createInterface } from "node:readline";
import { type Clocks, Context, type Effect } from "../src/core/context.js";
import { Core, type Enrolment } from "../src/core/core.js";
import type { Outgoing } from "../src/core/outbox.js";
import { DEFAULT_SETTINGS } from "../src/core/settings.js";
import { State } from "../src/core/state.js";
import { RoamcastError } from "../src/errors.js";
import { decodeDown } from "../src/wire/decode.js";
import { encodeUp } from "../src/wire/encode.js";
import type { Kind } from "../src/wire/frames.js";
import { Random } from "./random.js";

interface Start {
  records: Record<string, string>;
  enrolment: Enrolment;
  clocks: Clocks;
  seed: number;
  pingIdle: number;
}
type Message = [body: string, to: string | null, kind: Kind];
type Calls = Record<string, (...values: never[]) => unknown>;

const bytesOf = (hex: string) => new Uint8Array(Buffer.from(hex, "hex"));
const withHex = (_: string, value: unknown) =>
  value instanceof Uint8Array ? Buffer.from(value).toString("hex") : value;
const outgoing = ([body, to, kind]: Message): Outgoing => ({ kind, to, body: bytesOf(body), properties: null });
const encoded = (effect: Effect) => (effect.type === "send" ? { ...effect, frame: encodeUp(effect.frame) } : effect);

function start(name: string, { records, enrolment, clocks, seed, pingIdle }: Start): Calls {
  const state = new State(new Map(Object.entries(records).map(([key, hex]) => [key, bytesOf(hex)])), name);
  const random = new Random(seed);
  const context = new Context(name, { ...DEFAULT_SETTINGS, pingIdle }, state, () => random.below(2 ** 32), clocks);
  const core = new Core(context, enrolment);
  return {
    setClocks: (now: number) => core.setClocks({ now, wall: clocks.wall + now - clocks.now }),
    runTimers: () => context.now >= core.nextDeadline && core.runTimers(),
    resume: () => core.resume(),
    suspend: () => core.suspend(),
    networkChanged: () => core.networkChanged(),
    move: (id: string) => core.move(id),
    leave: () => core.leave(),
    established: (connection: number) => core.established(connection),
    lost: (connection: number, reason: string) => core.lost(connection, reason),
    receive(hex: string) {
      const frame = decodeDown(bytesOf(hex));
      if (frame) core.receive(context.connection, frame);
    },
    submit: (message: Message, ttl: number) => core.submit([outgoing(message)], ttl)[0]?.[1],
    sendLive: (message: Message, deadline: number) => core.sendLive(outgoing(message), deadline, true),
    take: () => core.take()?.delivery,
    acknowledge: (number: number) => core.host.inbox.acknowledge(number),
    flush() {
      const { changes, effects } = core.flush();
      return { changes: Object.fromEntries(changes), effects: effects.map(encoded), deadline: core.nextDeadline };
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
    return { result };
  } catch (error) {
    const isRefusal = error instanceof RoamcastError && error.code !== "state";
    return isRefusal ? { refusal: error.message } : { crash: (error as Error).stack };
  }
}

createInterface({ input: process.stdin }).on("line", (line) => console.log(JSON.stringify(answer(line), withHex)));
