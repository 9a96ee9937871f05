/** Node's WebSockets over real sockets. The conformance suite has the silent addresses. */

import assert from "node:assert/strict";
import dns, { type LookupAddress } from "node:dns";
import { once } from "node:events";
import { type AddressInfo, createServer, isIP } from "node:net";
import { type TestContext, test } from "node:test";
import type { WebSocket } from "ws";
import { alternateFamilies } from "../src/platform/node-dial.js";
import { nodeSockets } from "../src/platform/node-sockets.js";

type Answer = (error: Error | null, found?: LookupAddress[]) => void;

const addressesOf = (text: string) => text.split(" ").map((address) => ({ address, family: isIP(address) }));
const open = (url: string) => nodeSockets(undefined)(url, "roamcast.1") as unknown as WebSocket;

function resolveWith(t: TestContext, resolve: (answer: Answer) => void): void {
  t.mock.method(dns, "lookup", (_host: string, _options: unknown, answer: Answer) => resolve(answer));
}

async function listen(t: TestContext) {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => server.close());
  return { server, port: (server.address() as AddressInfo).port };
}

test("address families alternate", () => {
  assert.deepEqual(alternateFamilies(addressesOf("::1 ::2 ::3 127.0.0.1")), ["::1", "127.0.0.1", "::2", "::3"]);
});

test("the address after a refusal gets a TLS handshake that names the relay", async (t) => {
  const { server, port } = await listen(t);
  resolveWith(t, (answer) => answer(null, addressesOf("::1 127.0.0.1")));
  const failure = once(open(`wss://relay.test:${port}/s1`), "error");
  const [socket] = await once(server, "connection");
  const [hello] = await once(socket, "data");
  socket.destroy();
  await failure;
  assert.equal(hello[0], 22);
  assert.ok(hello.includes("relay.test"));
});

test("an unknown name and a refusal by all addresses are the WebSocket's errors", async (t) => {
  const { server, port } = await listen(t);
  server.close();
  const answers: Parameters<Answer>[] = [[new Error("ENOTFOUND")], [null, addressesOf("127.0.0.1 127.0.0.1")]];
  resolveWith(t, (answer) => answer(...(answers.shift() as Parameters<Answer>)));
  for (const reason of [/ENOTFOUND/, /ECONNREFUSED/]) {
    const [error] = await once(open(`ws://relay.test:${port}/s1`), "error");
    assert.match(error.message, reason);
  }
});
