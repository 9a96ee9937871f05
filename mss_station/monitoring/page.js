// The live page of a station. It polls page.json, and inserts all data as text.
// The verdict and the explanations come from the station: see group_view.py and consequences.py.

const POLL_MS = 1000;
const TIMEOUT_MS = 5000;
const HISTORY_S = 120;
const SPAN_MIN_S = 10; // the charts widen from this to HISTORY_S
const RATE_SAMPLES = 3; // a rate is the mean over this many intervals
const UNKNOWN = "–";

const sum = (numbers) => numbers.reduce((a, b) => a + b, 0);
const whole = (number) => number.toLocaleString("en-US");
const rounded = (number) => number.toLocaleString("en-US", { maximumFractionDigits: Math.abs(number) < 10 ? 1 : 0 });
const counted = (number, noun, plural = `${noun}s`) => `${whole(number)} ${number === 1 ? noun : plural}`;

function scaleBytes(count) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(count, 1)) / 10));
  return [count / 1024 ** power, units[power]];
}

function bytes(count) {
  if (count === null) return UNKNOWN;
  const [number, unit] = scaleBytes(count);
  return `${rounded(number)} ${unit}`;
}

function duration(seconds) {
  if (seconds === null) return UNKNOWN;
  const size = Math.abs(seconds);
  if (size < 1) return `${rounded(seconds * 1000)} ms`;
  if (size < 120) return `${rounded(seconds)} s`;
  if (size < 7200) return `${rounded(seconds / 60)} min`;
  return size < 172_800 ? `${rounded(seconds / 3600)} h` : `${rounded(seconds / 86_400)} days`;
}

function rate(counter) {
  return (now, before) => {
    if (before === now) return null;
    const increase = (now.counters[counter] ?? 0) - (before.counters[counter] ?? 0);
    return Math.max(0, increase) / (now.time_s - before.time_s);
  };
}

function meanCommitMs(now, before) {
  const commits = sum(now.commits.counts) - sum(before.commits.counts);
  return commits ? (1000 * (now.commits.total_s - before.commits.total_s)) / commits : null;
}

// `measure` takes a snapshot and an earlier one, and returns a number or null. `scale` returns [number, unit].
const perSecond = (number) => [number, "/s"];
const TILES = [
  { id: "accepted", title: "Sent by hosts", measure: rate("messages_accepted"), scale: perSecond },
  { id: "replicated", title: "Copied from peers", measure: rate("messages_replicated"), scale: perSecond },
  { id: "delivered", title: "Delivered to hosts", measure: rate("deliveries"), scale: perSecond },
  { id: "live", title: "Live deliveries", measure: rate("live_given"), scale: perSecond },
  { id: "attached", title: "Attached hosts", measure: (now) => now.hosts.attached, scale: (n) => [n, ""] },
  { id: "backlog", title: "Backlog on disk", measure: (now) => now.storage.backlog_bytes, scale: scaleBytes },
  { id: "refused", title: "Refused messages", measure: rate("messages_refused"), scale: perSecond },
  { id: "commit", title: "Mean commit time", measure: meanCommitMs, scale: (ms) => [ms, "ms"] },
];

const PEER_COLUMNS = [
  ["Last frame", (peer) => (peer.silent_s === null ? "never" : duration(peer.silent_s))],
  ["Round trip", (peer) => duration(peer.is_up ? peer.round_trip_s : null)],
  ["Clock offset", (peer) => duration(peer.is_up ? peer.clock_offset_s : null)],
  ["Missing here", (peer) => whole(peer.missing)],
  ["Held back", (peer) => whole(peer.waiting)],
  ["Mail pending", (peer) => whole(peer.mail_pending)],
];

const byId = (id) => document.getElementById(id);

function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...children);
  return made;
}

// Unchanged content stays in place, so that it can be selected and a screen reader does not repeat it.
function setText(id, text) {
  if (byId(id).textContent !== text) byId(id).textContent = text;
}

function setChildren(id, children) {
  const old = byId(id).children;
  if (old.length !== children.length || children.some((child, i) => !child.isEqualNode(old[i]))) {
    byId(id).replaceChildren(...children);
  }
}

let history = [];
let latest = null; // the last answer that had a snapshot
let currentAt = null; // when the figures were last known to be current

function remember(snapshot) {
  const last = history.at(-1);
  if (last && (last.station.starts !== snapshot.station.starts || last.station.id !== snapshot.station.id)) {
    history = [];
  } else if (last && last.time_s === snapshot.time_s) {
    return;
  }
  history = [...history.filter((each) => each.time_s >= snapshot.time_s - HISTORY_S), snapshot];
}

function showVerdict({ tone, title, text }) {
  byId("verdict").className = tone;
  setText("verdict-title", title);
  setText("verdict-text", text);
  document.title = [title, history.at(-1)?.station.id, "Roamcast"].filter(Boolean).join(" · ");
}

// Each word has an element, so that a line does not break within an option.
const command = (text) => element("code", "", ...text.split(/( )/).map((word) => element("span", "", word)));

function incident({ tone, heading, causes, effect, steps }) {
  const step = (each) => element("li", "", each.text, ...(each.command ? [command(each.command)] : []));
  const what = [...causes.map((cause) => element("p", "muted", cause)), element("p", "effect", effect)];
  const remedy = [element("h3", "", "What to do"), element("ol", "", ...steps.map(step))];
  const parts = [element("div", "", element("h2", "dot", heading), ...what), element("div", "", ...remedy)];
  return element("section", `card incident ${tone}`, ...parts);
}

function showTile({ id, measure, scale }) {
  const tile = byId(id);
  const values = history.map((each, i) => measure(each, history[Math.max(0, i - RATE_SAMPLES)]));
  const [number, unit] = values.at(-1) === null ? [null, ""] : scale(values.at(-1));
  tile.querySelector(".value").textContent = number === null ? UNKNOWN : rounded(number);
  tile.querySelector(".unit").textContent = unit;
  const top = Math.max(...values) || 1;
  const end = history.at(-1).time_s;
  const span = Math.max(SPAN_MIN_S, end - history[0].time_s);
  const points = history
    .map((each, i) => [120 * (1 - (end - each.time_s) / span), 31 - (28 * values[i]) / top])
    .filter((_, i) => values[i] !== null);
  const area = points.length ? [[points[0][0], 32], ...points, [points.at(-1)[0], 32]] : [];
  tile.querySelector("polyline").setAttribute("points", points.join(" "));
  tile.querySelector("polygon").setAttribute("points", area.join(" "));
}

function stationRow({ id, is_here, tone, state, problems, attached }) {
  const name = element("span", "name", id, ...(is_here ? [element("span", "muted", " this station")] : []));
  const detail = [problems, attached === null ? "" : `${counted(attached, "host")} attached`].filter(Boolean);
  return element("li", tone, name, element("span", "state dot", state), element("p", "muted", detail.join(" · ")));
}

function linkRow(peer) {
  const cells = PEER_COLUMNS.map(([label, show]) => {
    const cell = element("td", "", show(peer));
    cell.dataset.label = label;
    return cell;
  });
  const link = peer.is_up === null ? "unknown" : peer.is_linked ? "linked" : "down";
  const state = peer.state === "active" ? link : `${link}, ${peer.state}`;
  return element("tr", "", element("td", "", peer.id), element("td", "", state), ...cells);
}

// Each value is a text, or an array of a text and the children of a note below it.
function showFacts(id, facts) {
  const row = ([name, fact]) => {
    const [value, ...note] = [fact].flat();
    const notes = note.length ? [element("dd", "note", ...note)] : [];
    return element("div", "", element("dt", "", name), element("dd", "", value), ...notes);
  };
  setChildren(id, Object.entries(facts).map(row));
}

function waitingFacts(waiting, { intake }) {
  const cannotCount = intake.store_failure !== null || intake.is_joining;
  if (waiting === null || (waiting.is_partial && !waiting.hosts)) {
    return { "Waiting for absent hosts": cannotCount ? "unknown" : "counting" };
  }
  if (!waiting.hosts) return { "Waiting for absent hosts": "none" };
  const bound = waiting.is_partial ? "at least " : "";
  const names = ["To name them:", command("mss-station hosts waiting DIR")];
  return {
    "Waiting for absent hosts": bound + counted(waiting.messages, "message"),
    "Hosts that they wait for": [bound + whole(waiting.hosts), ...names],
    "Age of the oldest": bound + duration(waiting.oldest_s),
  };
}

function keptFacts({ peers, intake }) {
  if (!peers.length) return {};
  if (intake.store_failure !== null) return { "Kept for stations": "unknown" };
  const behind = peers.filter((peer) => peer.lacking !== 0 && (!peer.is_up || peer.report?.reason));
  if (!behind.length) return { "Kept for stations": "none" };
  const entries = ({ lacking }) => (lacking === null ? "all that it lacks" : counted(lacking, "entry", "entries"));
  const note = "Messages and acknowledgements that it has yet to copy, even if hosts have read them.";
  return Object.fromEntries(behind.map((peer) => [`Kept for station ${peer.id}`, [entries(peer), note]]));
}

function showGroup({ stations, waiting, discarded, refused, uncounted }, snapshot) {
  setChildren("stations", stations.map(stationRow));
  const scope = `Both count from each station's start${uncounted ? `, without ${uncounted}` : ""}.`;
  showFacts("waiting", {
    ...waitingFacts(waiting, snapshot),
    ...keptFacts(snapshot),
    Discarded: counted(discarded, "message"),
    Refused: [counted(refused, "message"), scope],
  });
}

function showSnapshot(snapshot) {
  const { station, hosts, storage, counters, intake } = snapshot;
  setText("name", station.id);
  setText("identity", `group ${station.group} · slot ${station.slot} · start ${station.starts} · v${station.version}`);
  TILES.forEach(showTile);
  setChildren("links", snapshot.peers.map(linkRow));
  byId("link-section").hidden = !snapshot.peers.length;
  showFacts("messages", {
    "Hosts enrolled in the group": whole(hosts.enrolled),
    "Hosts waiting to attach": whole(hosts.attaching),
    "Messages accepted since the start": whole(counters.messages_accepted ?? 0),
    "Copies before acknowledgement": whole(intake.copies),
    "Unread station mail": whole(storage.mail_unread),
  });
  showFacts("storage", {
    "Backlog, for hosts and stations": `${whole(storage.backlog_entries)} (${bytes(storage.backlog_bytes)})`,
    "Message log entries": `${whole(storage.log_entries)} (${bytes(storage.log_bytes)})`,
    "Entries that a peer lacks": whole(storage.unreplicated),
    "Database + WAL": `${bytes(storage.database_bytes)} + ${bytes(storage.wal_bytes)}`,
    "Free on disk": `${bytes(storage.disk_free_bytes)} of ${bytes(storage.disk_bytes)}`,
  });
  byId("data").hidden = false;
}

// Old figures stay as a record, but no station keeps its state or its colour.
function markOutdated() {
  const unknown = { tone: "unknown", state: "Unknown", problems: "", attached: null };
  setChildren("stations", latest?.group.stations.map((station) => stationRow({ ...station, ...unknown })) ?? []);
  setChildren("links", latest?.snapshot.peers.map((peer) => linkRow({ ...peer, is_up: null })) ?? []);
  byId("data").className = "outdated";
}

function show(data) {
  const { group, snapshot } = data;
  if (snapshot) {
    latest = data;
    remember(snapshot);
    showSnapshot(snapshot);
  }
  if (group.is_current) {
    currentAt = new Date();
    showGroup(group, snapshot);
    byId("data").className = "";
  } else {
    markOutdated();
  }
  showVerdict(group.verdict);
  setChildren("problems", group.incidents.map(incident));
}

function showSilence() {
  const since = currentAt ? ` The figures below are from ${currentAt.toLocaleString()}.` : "";
  showVerdict({ tone: "bad", title: "No answer", text: `The state of the group is unknown.${since}` });
  setChildren("problems", latest ? [incident(latest.group.if_silent)] : []);
  markOutdated();
}

async function poll() {
  const data = await fetch("page.json", { signal: AbortSignal.timeout(TIMEOUT_MS) })
    .then((response) => (response.ok ? response.json() : null))
    .catch(() => null);
  setTimeout(poll, POLL_MS);
  if (data) {
    show(data);
  } else {
    showSilence();
  }
}

for (const { id, title } of TILES) {
  const tile = byId("tile").content.firstElementChild.cloneNode(true);
  tile.id = id;
  tile.querySelector("h3").textContent = title;
  byId("tiles").append(tile);
}
const headings = ["Station", "Link", ...PEER_COLUMNS.map(([label]) => label)];
setChildren("link-headings", headings.map((label) => element("th", "", label)));
// A phone suspends a page that is out of sight, so what it shows on its return may be hours old.
document.addEventListener("visibilitychange", () => {
  if (document.hidden || currentAt === null || Date.now() - currentAt < TIMEOUT_MS) return;
  showVerdict({ tone: "unknown", title: "Connecting", text: "" });
  markOutdated();
});
poll();
