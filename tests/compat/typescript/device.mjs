// The conformance suite's adapter, with a shifted clock, a relay, and further commands of the platform.
import { adapt } from "../../conformance/adapters/typescript_agent.mjs";
import { clientCommands } from "./client.mjs";

/** Return the function that takes each line of input. `options` name the agent's store, and `storage` the clients'. */
export function device(roamcast, options, storage, print, platformCommands = {}) {
  const open = (credential, given) => roamcast.open(credential, { ...given, ...options });
  const perform = adapt({ ...roamcast, open }, undefined, print);
  const commands = {
    ...platformCommands,
    ...clientCommands(roamcast, storage, print),
    prepare({ now, relay }) {
      const real = Date.now;
      const offset = Math.round(now * 1000) - real();
      Date.now = () => real() + offset;
      options.relays = storage.relays = [relay];
    },
  };
  return async (line) => {
    const { id, do: name, ...fields } = JSON.parse(line);
    if (!commands[name]) return perform(line);
    print(JSON.stringify({ ...(await commands[name](fields)), id, type: "done" }));
  };
}
