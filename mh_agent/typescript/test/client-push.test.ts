/** A push calls `sync`, which must get through in 8 s whatever has happened to the link. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { Origin, textOf } from "./client-tabs.js";

/** Return a client with a session, whose sockets the test can kill or delay. */
async function attached(origin: Origin) {
  const { station } = origin;
  const network = { dials: 0, deadUpTo: 0, handshakeMs: 0, cut: () => {} };
  const { openSocket } = station;
  Object.assign(station, {
    openSocket() {
      const [socket, number, delay] = [openSocket(), ++network.dials, network.handshakeMs];
      const [send, listen] = [socket.send.bind(socket), socket.addEventListener.bind(socket)];
      socket.send = (data) => void (number > network.deadUpTo && send(data));
      socket.addEventListener = (type, listener) => {
        let isFirst = type === "message";
        listen(type, (event) => {
          if (number <= network.deadUpTo && type === "message") return;
          if (isFirst && delay) setTimeout(() => listener(event), delay);
          else listener(event);
          isFirst = false;
        });
      };
      network.cut = () => socket.close();
      return socket;
    },
  });
  const client = origin.open();
  const saved: string[] = [];
  client.onEvent((event) => void saved.push(textOf(event)));
  await origin.pass(40);
  return { client, network, saved };
}

test("a sync replaces a connection that has died silently", async (t) => {
  const origin = new Origin(t);
  const { client, network, saved } = await attached(origin);
  network.deadUpTo = network.dials;
  origin.station.mail("order");
  const push = client.sync({ timeout: 8 });
  for (let second = 0; second < 9; second++) await origin.pass(1);
  assert.deepEqual([await push, saved, network.dials], [true, ["order"], 2]);
});

test("a sync keeps a healthy connection", async (t) => {
  const origin = new Origin(t);
  const { client, network, saved } = await attached(origin);
  origin.station.mail("order");
  const push = client.sync({ timeout: 8 });
  for (let second = 0; second < 9; second++) await origin.pass(1);
  assert.deepEqual([await push, saved, network.dials], [true, ["order"], 1]);
});

test("short syncs in a loop let a slow handshake finish", async (t) => {
  const origin = new Origin(t);
  const { client, network, saved } = await attached(origin);
  network.handshakeMs = 10_000;
  network.cut();
  origin.station.mail("order");
  for (let turn = 0; turn < 60; turn++) await Promise.all([client.sync({ timeout: 0.1 }), origin.pass(0.2)]);
  assert.deepEqual(saved, ["order"]);
  assert.ok(network.dials <= 5, `${network.dials} dials`);
});
