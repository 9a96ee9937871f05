import type { Agent as HttpAgent } from "node:http";
import { WebSocket } from "ws";
import type { Platform } from "../agent/platform.js";

export function nodeSockets(agent: HttpAgent | undefined): Platform["openSocket"] {
  return (url, protocol) => new WebSocket(url, protocol, { agent, perMessageDeflate: false, maxPayload: 1 << 20 });
}
