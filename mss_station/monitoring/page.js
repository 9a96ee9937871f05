// The live page of a station. It polls page.json, and inserts all data as text.

const POLL_MS = 1000;
const TIMEOUT_MS = 5000;
const HISTORY_S = 120;
const SPAN_MIN_S = 10; // the charts widen from this to HISTORY_S
const RATE_SAMPLES = 3; // a rate is the mean over this many intervals
const UNKNOWN = "–";

const sum = (numbers) => numbers.reduce((a, b) => a + b, 0);
const whole = (number) => number.toLocaleString("en-US");
const rounded = (number) => number.toLocaleString("en-US", { maximumFractionDigits: Math.abs(number) < 10 ? 1 : 0 });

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
  return size < 7200 ? `${rounded(seconds / 60)} min` : `${rounded(seconds / 3600)} h`;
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
  { id: "backlog", title: "Backlog", measure: (now) => now.storage.backlog_bytes, scale: scaleBytes },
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
let answeredAt = null;

function remember(snapshot) {
  const last = history.at(-1);
  if (last && (last.station.starts !== snapshot.station.starts || last.station.id !== snapshot.station.id)) {
    history = [];
  } else if (last && last.time_s === snapshot.time_s) {
    return;
  }
  history = [...history.filter((each) => each.time_s >= snapshot.time_s - HISTORY_S), snapshot];
}

function showVerdict(tone, title, text) {
  byId("verdict").className = tone;
  setText("verdict-title", title);
  setText("verdict-text", text && text[0].toUpperCase() + text.slice(1) + ".");
  document.title = [title, history.at(-1)?.station.id, "Roamcast"].filter(Boolean).join(" · ");
}

function showProblems(health) {
  const items = health.problems.map((problem) => element("li", "dot warning", problem.text));
  if (!health.ready) items.unshift(element("li", "dot bad", `no messages are accepted (${health.reason})`));
  setChildren("problems", items.length ? items : [element("li", "muted", "None")]);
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

function stationRow(id, tone, state, values) {
  const cells = PEER_COLUMNS.map(([label], i) => {
    const cell = element("td", "", ...values.slice(i, i + 1));
    cell.dataset.label = label;
    return cell;
  });
  return element("tr", "", element("td", "", id), element("td", `dot ${tone}`, state), ...cells);
}

function showStations({ station, peers }, health) {
  const rows = peers.map((peer) => {
    const state = (peer.is_up ? "linked" : "down") + (peer.state === "active" ? "" : `, ${peer.state}`);
    return stationRow(peer.id, peer.is_up ? "good" : "bad", state, PEER_COLUMNS.map(([, show]) => show(peer)));
  });
  setChildren("stations", [stationRow(station.id, health.ready ? "good" : "bad", "this station", []), ...rows]);
}

function showFacts(id, facts) {
  const row = ([name, value]) => element("div", "", element("dt", "", name), element("dd", "", value));
  setChildren(id, Object.entries(facts).map(row));
}

function showSnapshot(snapshot, health) {
  const { station, hosts, storage, counters, intake } = snapshot;
  setText("name", station.id);
  setText("identity", `group ${station.group} · slot ${station.slot} · start ${station.starts} · v${station.version}`);
  showProblems(health);
  TILES.forEach(showTile);
  showStations(snapshot, health);
  showFacts("messages", {
    "Hosts enrolled in the group": whole(hosts.enrolled),
    "Hosts waiting to attach": whole(hosts.attaching),
    "Messages accepted since the start": whole(counters.messages_accepted ?? 0),
    "Copies before acknowledgement": whole(intake.copies),
    "Unread station mail": whole(storage.mail_unread),
  });
  showFacts("storage", {
    "Backlog entries": `${whole(storage.backlog_entries)} (${bytes(storage.backlog_bytes)})`,
    "Message log entries": `${whole(storage.log_entries)} (${bytes(storage.log_bytes)})`,
    "Entries that a peer lacks": whole(storage.unreplicated),
    "Database + WAL": `${bytes(storage.database_bytes)} + ${bytes(storage.wal_bytes)}`,
    "Free on disk": `${bytes(storage.disk_free_bytes)} of ${bytes(storage.disk_bytes)}`,
  });
  byId("data").hidden = false;
}

function show({ health, snapshot }) {
  if (snapshot) {
    remember(snapshot);
    showSnapshot(snapshot, health);
  }
  byId("data").classList.toggle("outdated", !snapshot || health.reason === "stuck");
  if (!health.ready) showVerdict("bad", "Not ready", health.text);
  else if (health.problems.length) showVerdict("warning", "Ready, with problems", health.text);
  else showVerdict("good", "Ready", health.text);
}

function showSilence() {
  const since = answeredAt ? `. The figures below are from ${answeredAt.toLocaleTimeString()}` : "";
  showVerdict("bad", "No answer", `the station has stopped or cannot be reached${since}`);
  byId("data").classList.add("outdated");
}

async function poll() {
  const data = await fetch("page.json", { signal: AbortSignal.timeout(TIMEOUT_MS) })
    .then((response) => (response.ok ? response.json() : null))
    .catch(() => null);
  setTimeout(poll, POLL_MS);
  if (data) {
    answeredAt = new Date();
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
setChildren("station-headings", headings.map((label) => element("th", "", label)));
poll();
