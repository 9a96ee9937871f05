"""The result tables of `--peers`."""

from __future__ import annotations

from benchmarks.peers.bodies import BODY_BYTES
from benchmarks.peers.cases import ROAMCAST
from benchmarks.peers.targets import NO_VERDICT
from benchmarks.rig.child import Json
from benchmarks.rig.tables import table

COLUMNS = {
    "messages": ("per round", ",.0f"),
    "rate": ("messages/s", ",.0f"),
    "delivered": ("delivered", ".1%"),
    "offered": ("offered/s", ",.0f"),
    "p50_ms": ("p50 ms", ".2f"),
    "p99_ms": ("p99 ms", ".2f"),
    "max_ms": ("max ms", ".1f"),
    "server_us": ("server us", ",.0f"),
    "sender_us": ("sender us", ",.0f"),
    "receiver_us": ("receiver us", ",.0f"),
    "host_kib": ("KiB/host", ".1f"),
    "pause_ms": ("pause ms", ".0f"),
    "station_p99_ms": ("station p99 ms", ".1f"),
    "busy": ("busy", ".0%"),
    "idle_ms_per_s": ("idle ms/s", ".2f"),
}
"""The heading and the format of each figure."""

NOTES = [
    f"Bodies have {BODY_BYTES} bytes, and every connection is encrypted. Figures are medians of interleaved rounds; "
    "± is half their range, relative to the median.",
    "per round: messages per sender. us: CPU microseconds per message sent, of all processes in that role. "
    "idle ms/s: server CPU without traffic.",
    "In a fleet, per round counts all hosts, and the times are those until a sender's confirmation. KiB/host: growth "
    "of the server's resident memory. pause ms: a station's longest CPU time between two polls. "
    "station p99 ms: from a frame's arrival at the station to its answer. busy: the share of a core that the station's "
    "main thread uses.",
    "Only synced JetStream (sync_interval: always) is as durable as Roamcast, and the targets refer to it. Unsynced "
    "JetStream has the default settings. No peer's client keeps anything on disk.",
    "Other load on the machine distorts the ratios, so a missed target does not change the exit code.",
]


def report(results: Json) -> str:
    """Format one table per case, and the targets."""
    notes = [*results["versions"], *dict.fromkeys(results["missing"].values()), *NOTES]
    rows = [_target_row(target) for target in results["targets"]]
    notes += dict.fromkeys(f"No verdict: {target['reason']}." for target in results["targets"] if "reason" in target)
    targets = table("Targets", ["", "measured", "rounds", "target", "verdict"], rows, notes)
    return "\n".join([*map(_case_table, results["cases"].values()), *_alternatives_table(results["targets"]), targets])


def _alternatives_table(targets: list[Json]) -> list[str]:
    rows = [
        [target["title"], label, f"{ratio:.3f}"]
        for target in targets
        for label, ratio in target["alternatives"].items()
    ]
    return [table("Ratios against other JetStream configurations", ["", "against", "measured"], rows)] if rows else []


def _case_table(case: Json) -> str:
    entrants = case["entrants"]
    names = [name for name in COLUMNS if any(name in entrant["figures"] for entrant in entrants.values())]
    rows = [
        [label, *(_cell(entrant["figures"].get(name), COLUMNS[name][1]) for name in names)]
        for label, entrant in entrants.items()
    ]
    notes = [
        f"{'FAILED' if entrant['system'] in ROAMCAST else 'Faults'}: {label}: {faults}"
        for label, entrant in entrants.items()
        if (faults := ", ".join(f"{count:,} {fault}" for fault, count in entrant["faults"].items() if count))
    ]
    return table(case["title"], ["", *(COLUMNS[name][0] for name in names)], rows, notes)


def _cell(figure: Json | None, style: str) -> str:
    if figure is None:
        return "-"
    text = format(figure["median"], style)
    if len(set(figure["rounds"])) > 1 and figure["median"]:
        text += f" ±{(max(figure['rounds']) - min(figure['rounds'])) / 2 / figure['median']:3.0%}"
    return text


def _target_row(target: Json) -> list[str]:
    bound = f"{target['sense']} {target['bound']:g}"
    if target["verdict"] == NO_VERDICT:
        return [target["title"], "-", "-", bound, NO_VERDICT]
    spread = f"{target['low']:.3f} to {target['high']:.3f}"
    return [target["title"], f"{target['value']:.3f}", spread, bound, target["verdict"]]
