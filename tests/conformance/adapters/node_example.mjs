// The adapter of examples/node_agent. Usage: node node_example.mjs EXAMPLE_FOLDER STATE_DIRECTORY
import { writeFileSync } from "node:fs";
import { createInterface } from "node:readline";

const [folder, directory] = process.argv.slice(2);
const { Agent } = await import(`${folder}/src/agent.js`);

// The example has no codes, so they are told from its texts.
const CODES = Object.entries({
  "message-too-large": /at most \d+ bytes/,
  "bad-addressee": /1 to 64 bytes/,
  "unknown-station": /no station/,
  "bad-credential": /not a credential/,
  "rolled-back": /move the state file away/,
  replaced: /taken over/,
  revoked: /revoked/,
});
const failure = ({ message }) => ({ code: CODES.find(([, text]) => text.test(message))?.[0], text: message });
const say = (type, fields) => console.log(JSON.stringify({ type, ...fields }));

let agent, held, release;
const events = [];
const numbers = new Map(); // of sent messages, by the command's id
const failed = new Map(); // receipts by number

async function read(acknowledge) {
  for (let event; (event = await agent.receive()); ) {
    const { type, sender, body, direct, reason } = event;
    if (["refused", "lost", "unknown"].includes(type)) {
      for (const number of event.numbers ?? [event.number]) failed.set(number, { state: type, reason });
    } else {
      const kind = type === "gap" ? "discontinuity" : type;
      say("event", { event: events.push(event) - 1, kind, sender, mail: direct, body: body?.toString("base64") });
    }
    if (acknowledge === "auto") agent.ack(event);
    await held;
  }
}

const commands = {
  open({ credential, acknowledge }) {
    writeFileSync(`${directory}.toml`, credential, { mode: 0o600 });
    agent = new Agent(`${directory}.toml`, `${directory}/state`);
    read(acknowledge).catch((error) => say("ended", failure(error)));
  },
  send: ({ id, to, body }) => void numbers.set(id, agent.send(to, Buffer.from(body, "base64"))),
  broadcast: ({ id, body }) => void numbers.set(id, agent.broadcast(Buffer.from(body, "base64"))),
  ack: ({ event }) => agent.ack(events[event]),
  hold: () => void (held = new Promise((resolve) => (release = resolve))),
  release: () => release(),
  move: ({ station }) => agent.move(station),
  status: () => agent.status,
  receipt: ({ of }) =>
    failed.get(numbers.get(of)) ?? { state: numbers.get(of) <= agent.status.stored ? "stored" : "pending" },
  close: () => agent.close(),
};

say("features", { features: ["hold"] });
for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line);
  try {
    say("done", { id: command.id, ...(await commands[command.do](command)) });
  } catch (error) {
    const { code, text } = failure(error);
    say("error", { id: command.id, code: code === "revoked" ? "ended" : code, text });
  }
}
process.exit();
