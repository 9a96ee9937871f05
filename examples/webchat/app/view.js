// What the page shows. Text from users reaches it only through `textContent`.

const STATES = { unsent: "Waiting to send", pending: "Waiting to send", stored: "Stored ✓" };

export const $ = (selector) => document.querySelector(selector);
const items = new Map();
let noticeTimer;

export function notify(text, seconds) {
  Object.assign($("#notice"), { textContent: text, hidden: !text });
  clearTimeout(noticeTimer);
  if (seconds) noticeTimer = setTimeout(notify, seconds * 1000, "");
}

export const showError = (error) => notify(error.message, 10);

/** Return an event handler that shows the failure of `work`. */
export const handler = (work) => (event) => {
  event.preventDefault();
  work().catch(showError);
};

/** Show the chat of `name`, or without a name the form to join. */
export function showScreen(name) {
  $("#title").textContent = name ?? "Roamcast chat";
  $("#join").hidden = Boolean(name);
  for (const part of ["main", "#compose", "#status", "#kill", "#sign-out"]) $(part).hidden = !name;
  $("#messages").replaceChildren();
  $("#text").value = $("#name").value = "";
  items.clear();
  notify("");
}

/** Only the user's own rows have a state. */
export function showRow({ id, sender, text, state, reason }) {
  const known = items.get(id);
  const className = state ? `own ${state}` : "";
  if (known?.className === className) return;
  const part = (className, textContent) => Object.assign(document.createElement("div"), { className, textContent });
  const body = Object.assign(part("text", text), { dir: "auto" });
  const label = STATES[state] ?? (reason ? `${state}: ${reason}` : state);
  const item = known ?? $("#messages").appendChild(document.createElement("li"));
  items.set(id, Object.assign(item, { className }));
  item.replaceChildren(...(state ? [body, part("state", label)] : [part("sender", sender), body]));
  if (!known) item.scrollIntoView();
}

export function showStatus({ state, station, outbox, problem, problemCode }) {
  const isOnline = state === "open";
  const waiting = outbox ? ` · ${outbox} waiting` : "";
  $("#status").textContent = isOnline ? `Online at ${station}` : `Offline${waiting}`;
  $("#status").className = isOnline ? "online" : "offline";
  $("#kill").disabled = !isOnline;
  Object.assign($("#problem"), { textContent: problem, hidden: !problemCode || problemCode === "link" });
}
