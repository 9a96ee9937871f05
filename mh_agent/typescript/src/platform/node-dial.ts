/**
 * Races the addresses of a name as in RFC 8305.
 *
 * Node's own `autoSelectFamily` closes each attempt when it starts the next. On a link that is slower than the head
 * start, it gives up the working address, and waits for a silent one that follows.
 */

import dns, { type LookupAddress } from "node:dns";
import { connect, type Socket } from "node:net";

/** The head start of an address over the next one, unless it fails sooner. */
const HEAD_START_MS = 250;

/** Return the socket that connects first, or reject with the error of the last to fail. `signal` ends the race. */
export function dial(host: string, port: number, signal: AbortSignal): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const running = new Set<Socket>();
    let untried: string[] = [];
    let headStart: NodeJS.Timeout | undefined;

    function stop(): void {
      clearTimeout(headStart);
      for (const socket of running) socket.destroy();
      running.clear();
    }

    function startNext(): void {
      clearTimeout(headStart);
      const address = untried.shift();
      if (address === undefined) return;
      const socket = connect({ host: address, port });
      running.add(socket);
      headStart = setTimeout(startNext, HEAD_START_MS);
      socket.once("connect", () => {
        running.delete(socket);
        stop();
        resolve(socket);
      });
      socket.on("error", (error) => {
        if (!running.delete(socket)) return;
        startNext();
        if (running.size === 0) reject(error);
      });
    }

    signal.addEventListener("abort", () => {
      stop();
      reject(signal.reason);
    });
    // These are the hints that `net.connect` gives the resolver.
    dns.lookup(host, { all: true, hints: process.platform === "win32" ? 0 : dns.ADDRCONFIG }, (error, found) => {
      if (error || signal.aborted) return reject(error ?? signal.reason);
      untried = alternateFamilies(found);
      startNext();
    });
  });
}

/** Alternate between IPv6 and IPv4, starting with the resolver's choice, so that a broken family costs one attempt. */
export function alternateFamilies(found: LookupAddress[]): string[] {
  const first = found.filter(({ family }) => family === found[0]?.family);
  const second = found.filter((each) => !first.includes(each));
  return found.flatMap((_, at) => [first[at], second[at]].flatMap((each) => each?.address ?? []));
}
