// The adapter of the TypeScript agent, for any platform. typescript_node.mjs and typescript_tab.html start it.
const FEATURES =
  "drain hold idempotency keys listing live lock logins ping-idle presence receipts relay suspend topics";

const bytesOf = (base64) => Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
const base64Of = (bytes) => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
const keyOf = ([sender, incarnation32, number]) => [sender, Number(incarnation32), Number(number)];
const keyText = (key) => key?.map(String) ?? null;

/** Print the features, and return the function that takes each line of input. */
export function adapt(roamcast, state, print, moreFeatures = []) {
  const say = (type, fields) => print(JSON.stringify({ ...fields, type }));
  const events = [];
  const receipts = new Map();
  let agent, held, release, fetched;

  async function read(acknowledge, source = agent) {
    for await (const event of source) {
      const pause = held;
      const { sender, own, mail, topic, retained, headers, redelivered, state, host, online } = event;
      say("event", {
        ...{ sender, own, mail, topic, retained, headers, redelivered, state, host, online },
        event: events.push(event) - 1,
        kind: event.type,
        body: event.body && base64Of(event.body),
        key: keyText(event.key),
        in_reply_to: keyText(event.inReplyTo),
        expires_at: event.expiresAt,
      });
      if (acknowledge === "auto") await event.ack();
      await pause;
    }
  }

  async function fetchCredential() {
    const { credential, failure } = await new Promise((resolve) => {
      fetched = resolve;
      say("fetch", {});
    });
    if (failure) throw failure === "sign-in" ? new roamcast.SignInRequired() : new Error(failure);
    return credential;
  }

  async function sent(id, sending) {
    const receipt = await sending;
    receipts.set(id, receipt);
    return { key: keyText(receipt.key), repeated: receipt.repeated };
  }

  const commands = {
    keys() {
      const { publicKey, secretKey } = roamcast.generateKeys();
      return { public: publicKey, secret: secretKey };
    },
    async open({ credential, secret_key: secretKey, ping_idle: pingIdle, acknowledge, renew: renews }) {
      const renew = renews ? fetchCredential : undefined;
      agent = await roamcast.open(credential, { state, secretKey, pingIdle, renew, acknowledge: "manual" });
      if (acknowledge === "drain") return;
      read(acknowledge).catch((error) => say("ended", { code: error.reason ?? error.code, text: error.message }));
    },
    send: ({ to, body, ...options }, id) => sent(id, agent.send(to, bytesOf(body), options)),
    broadcast: ({ topic, body, ...options }, id) =>
      sent(id, topic ? agent.publish(topic, bytesOf(body), options) : agent.broadcast(bytesOf(body), options)),
    reply: ({ key, body, ...options }, id) => sent(id, agent.reply(keyOf(key), bytesOf(body), options)),
    subscribe: ({ topic }, id) => sent(id, agent.subscribe(topic)),
    unsubscribe: ({ topic }, id) => sent(id, agent.unsubscribe(topic)),
    subscriptions: async () => ({ topics: await agent.subscriptions() }),
    ack: ({ event }) => events[event].ack(),
    hold: () => void (held = new Promise((resolve) => (release = resolve))),
    release: () => release(),
    receipt({ of, key }) {
      const { state, reason } = key ? agent.receipt(keyOf(key)) : receipts.get(of);
      return { state, reason };
    },
    receipts: () => ({ receipts: agent.receipts().map(({ key, state }) => ({ key: keyText(key), state })) }),
    status() {
      const { state, station, problem, lapsed, signInRequired } = agent.status;
      return { station: state === "open" ? station : null, problem, lapsed, sign_in_required: signInRequired };
    },
    async drain({ timeout }) {
      const drain = agent.drain({ timeout });
      await read("auto", drain);
      return { complete: drain.complete };
    },
    catch_up: async ({ timeout }) => ({ complete: await agent.catchUp({ timeout }) }),
    move: ({ station }) => agent.move(station),
    suspend: () => agent.suspend(),
    resume: () => agent.resume(),
    network_changed: () => agent.networkChanged(),
    renew: ({ credential }) => agent.renew(credential),
    fetched: (answer) => fetched(answer),
    close: () => agent.close(),
  };

  say("features", { features: [...FEATURES.split(" "), ...moreFeatures] });
  // Calls start in order and overlap, as in an application that does not await each one.
  return async (line) => {
    const { id, do: name, idempotency_key: idempotencyKey, ...fields } = JSON.parse(line);
    if (idempotencyKey !== undefined) fields.idempotencyKey = idempotencyKey;
    try {
      say("done", { id, ...(await commands[name](fields, id)) });
    } catch (error) {
      say("error", { id, code: error.code, text: error.stack });
    }
  };
}
