import type { ClientRequestArgs, Agent as HttpAgent } from "node:http";
import { isIP, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { type ClientOptions, WebSocket } from "ws";
import type { Platform } from "../agent/platform.js";
import { dial } from "./node-dial.js";

/** Open WebSockets through `agent`, which then chooses the addresses, or else over the winner of a race. */
export function nodeSockets(agent: HttpAgent | undefined): Platform["openSocket"] {
  return (url, protocol) => {
    const closed = new AbortController();

    /** Node's HTTP client waits for `done` if this returns no socket. The types of `ws` omit that form. */
    function createConnection(request: ClientRequestArgs, done: (error: Error | null, socket?: Socket) => void): void {
      const host = String(request.host);
      const servername = isIP(host) ? "" : host;
      dial(host, Number(request.port), closed.signal)
        .then((socket) => (/^wss:/i.test(url) ? connectTls({ socket, host, servername }) : socket))
        .then((socket) => done(null, socket), done);
    }

    const route = agent ? { agent } : ({ createConnection } as unknown as ClientOptions);
    const socket = new WebSocket(url, protocol, { ...route, perMessageDeflate: false, maxPayload: 1 << 20 });
    return socket.once("close", () => closed.abort());
  };
}
