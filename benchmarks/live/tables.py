"""Result tables of `--live`."""

from __future__ import annotations

from benchmarks.live.flood import BASELINES, RATIO_MAX, UNLOADED, ratios, verdict
from benchmarks.live.load import BARE, CAUSES, DEADLINE_US, HOSTS_EACH, STATION
from benchmarks.rig.child import Json
from benchmarks.rig.tables import latency_cells, table


def report(results: Json) -> str:
    """Format the results."""
    return "\n".join([load(results["load"]), flood(results["flood"]), reverse(results["flood"]["reverse"])])


def _percent(share: float) -> str:
    return f"{100 * share:.1f}" if share > 0.0005 else "0"


def load(results: list[Json]) -> str:
    """Format latency and loss by offered load."""
    rows = []
    capacities = []
    for entry in results:
        station, bare = (entry["capacity"][name] for name in (STATION, BARE))
        capacities.append(f"{entry['stations']} stations: {station:,.0f} messages/s, bare {bare:,.0f}.")
        for cell in entry["cells"]:
            result = cell[STATION]
            baseline = cell[BARE]
            rows.append(
                [
                    f"{entry['stations']} stations, {cell['factor']:g} x",
                    f"{result['rate']:,.0f}",
                    *latency_cells(result, 1),
                    _percent(result["missing"]),
                    " / ".join(_percent(result["causes"][cause]) for cause in CAUSES),
                    *latency_cells(baseline, 1),
                    _percent(baseline["missing"]),
                ]
            )
    head = ["load / capacity", "offered/s", "same p50", "p99", "other p50", "p99", "missing %", " / ".join(CAUSES)]
    notes = [
        f"Live broadcasts of 128 bytes with a deadline of {DEADLINE_US // 1_000} ms, from {HOSTS_EACH} hosts per "
        "station; best round. same, other: milliseconds from the send call to hosts at the same and at other stations.",
        "missing: share of the expected deliveries. shed: dropped in the sender's station's queue. between: dropped "
        "between stations by overload or a full queue. over: expired or overtaken. unready: the host had durable "
        "messages pending, or its queue was full.",
        "bare: relays connected by PUB/SUB with CURVE, with the same host sockets.",
        "Capacity (under 1 % missing): " + " ".join(capacities),
    ]
    return table(
        "Live messages against offered load", [*head, "bare p50", "p99", "p50", "p99", "missing %"], rows, notes
    )


def flood(results: Json) -> str:
    """Format the latency of durable messages during floods of live ones."""
    rows = [
        [f"group of {group['stations']}, {name}", *_flood_cells(group["conditions"], name)]
        for group in results["floods"]
        for name in group["conditions"]
    ]
    latencies = ["one p50", "p99", "two p50", "p99"]
    head = ["", *latencies, *latencies, "sent", "accepted", "delivered", "lost", f"{RATIO_MAX:g} x"]
    notes = [
        "Host-to-host milliseconds over one and two stations at 100 durable direct messages per second, durability "
        "FULL, then the same relative to the unloaded row; medians of the rounds.",
        f"flood: light hosts offer {results['asked']:,.0f} live messages per second to one other host. elsewhere: one "
        "host floods an unrelated group on this machine, which shows the cost of sharing its cores. own connection: "
        "the flooding host also sends the durable messages. pings: a faulty host sends pings without limit.",
        "sent, accepted, delivered: live messages per second queued by the hosts' sockets, accepted by the stations, "
        "and received. lost: durable messages, over all rounds.",
        f"{RATIO_MAX:g} x: whether all ratios are within that limit. undecided: those above it are also above it with "
        "the flood elsewhere, so this machine has too few cores to tell.",
    ]
    return table("Durable messages during a flood of live messages", head, rows, notes)


def _flood_cells(conditions: Json, name: str) -> list[str]:
    result = conditions[name]
    flooding = result["flood"]
    if not flooding:
        return [*latency_cells(result, 1), *[""] * 7, f"{result['lost']}", ""]
    relative = [f"{ratio:.1f} x" for ratio in ratios(result, conditions[BASELINES.get(name, UNLOADED)])]
    counts = flooding["sent"] - flooding["untaken"], result["counts"].get("taken", 0), flooding["given"]
    return [
        *latency_cells(result, 1),
        *relative,
        *[""] * (4 - len(relative)),
        *(f"{count / flooding['seconds']:,.0f}" for count in counts),
        f"{result['lost']}",
        verdict(conditions, name) if name in BASELINES else "",
    ]


def reverse(results: list[Json]) -> str:
    """Format the latency and loss of live messages during saturating broadcasts."""
    rows = []
    for result in results:
        baseline = f"{result['durable_rate']:,.0f} broadcasts/s" if result["broadcasts"] else "alone"
        most = max(result[path]["most"] for path in ("one", "two"))
        causes = " / ".join(_percent(result["causes"][cause]) for cause in CAUSES)
        rows.append(
            [
                f"deadline {result['deadline_us'] / 1_000:g} ms, {baseline}",
                *latency_cells(result, 1),
                f"{most:.1f}",
                _percent(result["missing"]),
                causes,
                f"{result['past']['count']}",
                f"{result['late_in_all']}",
                f"{result['lost']}",
            ]
        )
    head = ["100 live messages/s", "same p50", "p99", "other p50", "p99", "oldest", "missing %", " / ".join(CAUSES)]
    notes = [
        "Milliseconds from the send call to arrival at four hosts, in the round with the latest delivery. The causes "
        "cover all eight hosts, so messages that the four measured hosts dropped as expired count twice.",
        "over: delivered after the deadline, counted from the station's acceptance. late: still after it when the "
        "minimum transit time and the measuring process's lag are subtracted; all rounds. lost: durable messages.",
    ]
    return table("Live messages during saturating broadcasts", [*head, "over", "late", "lost"], rows, notes)
