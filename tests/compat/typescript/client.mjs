// Commands for the clients of `createClient` and `createAuth`. Each names its user, so that several share a storage.

/** `options` name the storage and the relay. */
export function clientCommands(roamcast, options, print) {
  const say = (type, fields) => print(JSON.stringify({ ...fields, type }));
  const clients = new Map();
  const enrolments = new Map();
  const enrol = ({ user, device, publicKey }) =>
    new Promise((resolve) => {
      enrolments.set(user, resolve);
      say("event", { kind: "enrol", user, device, publicKey });
    });
  const forever = new Promise(() => {});
  const follow = (user, client, stuckAt) => {
    clients.set(user, client);
    client.onEvent(async ({ type: kind, text, redelivered }) => {
      say("event", { kind, user, text, redelivered });
      if (stuckAt && text === stuckAt) await forever;
    });
  };
  let auth;
  return {
    /** The handler never finishes the message whose text is `stuckAt`. */
    sign_in: ({ user, stuckAt }) => follow(user, roamcast.createClient({ ...options, user, enrol }), stuckAt),
    /** The callback that `stuckAt` names, `erase` or `revoke`, never finishes. */
    create_auth({ stuckAt }) {
      const callback = (kind) => async (subject) => {
        say("event", { kind, subject });
        if (kind === stuckAt) await forever;
      };
      auth = roamcast.createAuth({ ...options, enrol, erase: callback("erase"), revoke: callback("revoke") });
    },
    /** Call a method of that object, and answer with its status. Its client never finishes the message `stuck`. */
    async auth({ method, values }) {
      await auth[method](...values);
      const { client, ...status } = auth.status;
      if (client && client !== clients.get(status.login.user)) follow(status.login.user, client, "stuck");
      return { status };
    },
    enrolled: ({ user, credential }) => enrolments.get(user)(credential),
    client: async ({ user, method, values }) => ({ result: (await clients.get(user)[method](...values)) ?? null }),
  };
}
