"""Result tables of `--live`."""

from __future__ import annotations

from benchmarks.child import Json
from benchmarks.live_flood import ELSEWHERE, FLOOD_FACTOR, FLOODED, OWN_FLOODED, OWN_UNLOADED, UNLOADED
from benchmarks.live_load import BARE, CAUSES, DEADLINE_US, HOSTS_EACH, STATION
from benchmarks.tables import table

BASELINES = {
    UNLOADED: UNLOADED,
    ELSEWHERE: UNLOADED,
    FLOODED: UNLOADED,
    OWN_UNLOADED: OWN_UNLOADED,
    OWN_FLOODED: OWN_UNLOADED,
}
"""The baseline row for each row's ratios."""


def report(results: Json) -> str:
    """Format the results."""
    return "\n".join([load(results["load"]), flood(results["flood"]), reverse(results["flood"]["reverse"])])


def _percent(share: float) -> str:
    return f"{100 * share:.1f}" if share > 0.0005 else "0"


def _latency_cells(result: Json) -> list[str]:
    return [f"{result[path][share]:.1f}" for path in ("one", "two") for share in ("p50", "p99")]


def load(results: list[Json]) -> str:
    """Format latency and loss by offered load."""
    rows = []
    capacities = []
    for entry in results:
        station_result, bare = (entry["capacity"][name] for name in (STATION, BARE))
        capacities.append(f"{entry['stations']} stations: {station_result:,.0f} messages/s, bare {bare:,.0f}.")
        for cell in entry["cells"]:
            result = cell[STATION]
            baseline = cell[BARE]
            rows.append(
                [
                    f"{entry['stations']} stations, {cell['factor']:g} x",
                    f"{result['rate']:,.0f}",
                    *_latency_cells(result),
                    _percent(result["missing"]),
                    " / ".join(_percent(result["causes"][cause]) for cause in CAUSES),
                    *_latency_cells(baseline),
                    _percent(baseline["missing"]),
                ]
            )
    head = ["load / capacity", "offered/s", "same p50", "p99", "other p50", "p99", "missing %", " / ".join(CAUSES)]
    notes = [
        f"Live broadcasts of 128 bytes with a deadline of {DEADLINE_US // 1_000} ms, from {HOSTS_EACH} hosts per "
        "station; best round. same, other: milliseconds from the send call to hosts at the same and at other stations.",
        "missing: share of the expected deliveries. shed: dropped unread by the sender's station. between: dropped "
        "between stations by overload or a full queue. over: expired or overtaken. unready: the host had durable "
        "messages pending, or its queue was full.",
        "bare: relays connected by PUB/SUB with CURVE, with the same host sockets.",
        "Capacity (under 1 % missing): " + " ".join(capacities),
    ]
    return table(
        "Live messages against offered load", [*head, "bare p50", "p99", "p50", "p99", "missing %"], rows, notes
    )


def flood(results: Json) -> str:
    """Format the latency of durable messages during a flood of live ones."""
    rows = []
    for name, result in results["flood"].items():
        baseline = results["flood"][BASELINES[name]]
        flooding = result["flood"]
        ratios = [
            result[path][share] / max(0.001, baseline[path][share])
            for path in ("one", "two")
            for share in ("p50", "p99")
        ]
        rates = ["", "", ""]
        if flooding:
            counts = result["counts"]
            seconds = flooding["seconds"]
            through = flooding["sent"] - flooding["untaken"]
            taken = counts.get("taken", 0) if name != ELSEWHERE else 0
            rates = [f"{number / seconds:,.0f}" for number in (flooding["sent"], through, taken)]
        rows.append(
            [
                name,
                *_latency_cells(result),
                *(f"{ratio:.1f} x" if result is not baseline else "" for ratio in ratios),
                *rates,
                f"{result['lost']}",
            ]
        )
    head = ["", "one p50", "p99", "two p50", "p99", "one p50", "p99", "two p50", "p99"]
    notes = [
        "Host-to-host milliseconds over one and two stations at 100 durable broadcasts per second, durability FULL, "
        "then the same relative to the unloaded row; best round.",
        f"flooded: four other hosts, at low priority, send {results['asked']:,.0f} live broadcasts per second "
        f"({FLOOD_FACTOR} x the capacity). elsewhere: they flood two other stations on this machine, which shows "
        "the cost of sharing CPU and disk. own connection: a flooding host also sends the durable messages.",
        "offered, sent, accepted: live messages per second attempted, queued by the hosts' sockets, and accepted by "
        "the stations. lost: durable messages, over all rounds.",
    ]
    head += ["offered", "sent", "accepted", "lost"]
    return table("Durable messages during a flood of live messages", head, rows, notes)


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
                *_latency_cells(result),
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
