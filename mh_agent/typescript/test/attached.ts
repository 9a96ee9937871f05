import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { type AgentOptions, openAgent } from "../src/index.js";
import { CREDENTIAL, MemoryStore, ScriptedPlatform, settle } from "./scripted.js";

/** Return an agent that has a session with a scripted station. Unless that `grants` one, it has no token. */
export async function attached(t: TestContext, options: AgentOptions = {}, store = new MemoryStore(), grants = true) {
  const platform = new ScriptedPlatform(store);
  const agent = await openAgent(CREDENTIAL, platform, options);
  t.after(() => agent.close({ timeout: 0 }));
  await settle();
  await platform.socket.welcome(0, grants ? {} : { grant: null });
  assert.equal(agent.status.state, "open");
  return { agent, store, socket: platform.socket, platform };
}

/** Delay the store's commits until the returned function is called. */
export function hold(store: MemoryStore): () => void {
  let release = () => {};
  const held = new Promise<void>((resolve) => {
    release = resolve;
  });
  store.gate = () => held;
  return release;
}

/** Return what a crash at this moment would leave. */
export function copyOf(store: MemoryStore): MemoryStore {
  const copy = new MemoryStore();
  for (const [name, value] of store.records) copy.records.set(name, value);
  return copy;
}
