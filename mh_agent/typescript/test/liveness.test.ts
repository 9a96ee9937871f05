import assert from "node:assert/strict";
import { test } from "node:test";
import { Context } from "../src/core/context.js";
import { Liveness } from "../src/core/liveness.js";
import { DEFAULT_SETTINGS, SECOND } from "../src/core/settings.js";
import { State } from "../src/core/state.js";

/** Return whether a session survives a stall of 4 s, after its PING has waited for `gap` behind a frame of 1.5 kB. */
function survivesStall(gap: number): boolean {
  const settings = { ...DEFAULT_SETTINGS, pingIdle: 240 * SECOND };
  const context = new Context("anna", settings, new State(new Map(), "anna"), () => 1, { now: SECOND, wall: 0 });
  const liveness = new Liveness(context, () => true);
  liveness.open();
  liveness.pinged(true);
  context.clocks.now += gap;
  liveness.received(1_500);
  context.clocks.now += 4 * SECOND;
  return liveness.checkTimeouts() === null;
}

test("a slow download without fragments survives a stall", () => {
  assert.equal(survivesStall(SECOND / 2), true);
  assert.equal(survivesStall(SECOND / 5), false);
});
