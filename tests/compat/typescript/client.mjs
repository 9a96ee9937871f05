// Commands for the clients of `createClient`. Each names its user, so that several users share a device's storage.

/** `options` name the storage and the relay. */
export function clientCommands(roamcast, options, print) {
  const say = (type, fields) => print(JSON.stringify({ ...fields, type }));
  const clients = new Map();
  const enrolments = new Map();
  return {
    /** The handler never finishes the message whose text is `stuckAt`. */
    sign_in({ user, stuckAt }) {
      const enrol = ({ device, publicKey }) =>
        new Promise((resolve) => {
          enrolments.set(user, resolve);
          say("event", { kind: "enrol", user, device, publicKey });
        });
      clients.set(user, roamcast.createClient({ ...options, user, enrol }));
      clients.get(user).onEvent(async ({ type: kind, text, redelivered }) => {
        say("event", { kind, user, text, redelivered });
        if (stuckAt && text === stuckAt) await new Promise(() => {});
      });
    },
    enrolled: ({ user, credential }) => enrolments.get(user)(credential),
    client: async ({ user, method, values }) => ({ result: (await clients.get(user)[method](...values)) ?? null }),
  };
}
