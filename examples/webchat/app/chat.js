// The chat. Wherever a tab is killed, each message in the history is sent once, and each received one is saved once.
import { openHistory } from "./history.js";
import { createClient } from "./roamcast.js";
import { beginSession, endingSessions, endSession, isOutdated, post, savedSession } from "./session.js";
import { $, handler, notify, showError, showRow, showScreen, showStatus } from "./view.js";

const NOTICES = {
  discontinuity: "Some messages for you were discarded.",
  "state-lost": "The browser had cleared this chat's data. Some messages may be missing.",
};

function clientOf({ user, token }) {
  const enrol = async ({ device, publicKey }) => (await post("enrol", { token, device, publicKey })).credential;
  return createClient({ user, enrol });
}

// Here a sign-out deletes the account, so nothing is kept to be sent later.
function signOut(session, options = { leave: true }) {
  return endSession(session, async () => {
    const client = clientOf(session);
    await client.signOut({ ...options, discard: true });
    await openHistory(`history ${session.user}`, () => {}).erase();
    if (client.status.discarded) notify(`Unsent messages that the sign-out has discarded: ${client.status.discarded}`);
  });
}

function chat(session) {
  const { name, user } = session;
  const client = clientOf(session);
  const messages = openHistory(`history ${user}`, () => refresh().catch(report));
  const followed = new Set();
  const isSignedOut = () => client.status.state === "signed-out";
  const report = (error) => isSignedOut() || showError(error);

  // A row is committed as unsent, sent under its id, and then marked. Any tab may repeat the last two steps.
  async function send(row) {
    try {
      const { key } = await client.broadcast(row.text, { idempotencyKey: row.id });
      await messages.mark(row, { state: "pending", key });
    } catch (error) {
      if (error.code !== "message-too-large") throw error;
      await messages.mark(row, { state: "refused", reason: "too long" });
    }
  }

  async function sendUnsent() {
    await Promise.all((await messages.all()).filter(({ state }) => state === "unsent").map(send));
  }

  async function follow(row) {
    followed.add(row.id);
    const { state, reason } = await client.settled(row.key).finally(() => followed.delete(row.id));
    await messages.mark(row, { state, reason });
  }

  async function refresh() {
    for (const row of await messages.all()) {
      if (isSignedOut()) return;
      showRow(row);
      if (row.state === "pending" && !followed.has(row.id)) follow(row).catch(report);
    }
  }

  /** This runs at the start and at each connection, so it also finishes the work of a tab that was killed. */
  const catchUp = () => Promise.all([refresh(), sendUnsent()]).catch(report);

  // This runs in one tab, and the event is acknowledged when it has finished. The history already has our own messages.
  client.onEvent(async ({ type, own, key, sender, text }, { signal }) => {
    if (type === "message" && !own) await messages.add({ id: key.join("/"), sender: sender.split(".")[0], text }, signal);
  });
  client.observe(({ type }) => type in NOTICES && notify(NOTICES[type]));
  let wasOnline = false;
  client.onStatus((status) => {
    showStatus(status);
    if (isSignedOut()) askForName();
    if (status.state === "open" && !wasOnline) catchUp();
    wasOnline = status.state === "open";
  });

  $("#compose").onsubmit = handler(async () => {
    const text = $("#text").value;
    if (!text.trim()) return;
    $("#text").value = "";
    await messages.add({ id: crypto.randomUUID(), text, state: "unsent" }).catch((error) => {
      $("#text").value ||= text;
      throw error;
    });
    await sendUnsent();
  });
  $("#kill").onclick = handler(async () => notify((await post("kill", { station: client.status.station })).notice, 10));
  $("#sign-out").onclick = handler(async () => {
    const isAllSent = client.status.state !== "starting" && !client.status.outbox;
    if (isAllSent || confirm("Signing out deletes your account and any messages that are still waiting.")) await signOut(session);
  });

  history.replaceState(null, "", `?${new URLSearchParams({ name })}`);
  showScreen(name);
  showStatus(client.status);
  catchUp();
  isOutdated(session).then((outdated) => outdated && signOut(session)).catch(showError);
}

function askForName() {
  history.replaceState(null, "", "?name=");
  showScreen(null);
}

navigator.serviceWorker?.register("worker.js");
$("#join").onsubmit = handler(async () => chat(await beginSession($("#name").value.trim())));
// The tab of such a sign-out was closed too early. Its key must not be used again, so nothing is sent.
for (const session of endingSessions()) signOut(session, { timeout: 0 }).catch(showError);
const saved = savedSession();
if (saved) chat(saved);
else askForName();
