/**
 * Pass a state from one agent to the next within a process.
 *
 * The cleanup of a React effect cannot await `close`, so the next `open` may find the state locked by an agent that
 * is closing, or that is still opening and will be closed at once. A Web Lock queues such calls. This module does so
 * for the platforms whose locks refuse instead; their `openStore` calls `lockInTurn`.
 */

import { RoamcastError } from "../errors.js";
import { abortable } from "./waiting.js";

/** The calls that are under way in this process, each with the name of its host. */
class Calls {
  private readonly all = new Map<Promise<unknown>, string>();

  add(host: string, call: Promise<unknown>): void {
    const forget = () => this.all.delete(over);
    const over: Promise<unknown> = call.then(forget, forget);
    this.all.set(over, host);
  }

  of(host: string): Promise<unknown>[] {
    return [...this.all].flatMap(([over, name]) => (name === host ? [over] : []));
  }
}

export const openings = new Calls();
export const closings = new Calls();

/** Call `lock` after the host's earlier openings, and again whenever one of its agents may have released the state. */
export async function lockInTurn<T>(host: string, lock: () => Promise<T>, signal?: AbortSignal): Promise<T> {
  await abortable(Promise.all(openings.of(host)), signal);
  for (;;) {
    const awaited = closings.of(host);
    try {
      return await lock();
    } catch (error) {
      awaited.push(...closings.of(host));
      if (!(error instanceof RoamcastError && error.code === "state-in-use" && awaited.length)) throw error;
      await abortable(Promise.all(awaited), signal);
    }
  }
}
