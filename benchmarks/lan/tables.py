"""Result tables of `--lan`."""

from __future__ import annotations

from benchmarks.rig.child import Json
from benchmarks.rig.tables import latency_cells, table
from roamcast.middleware.model.settings import MS, Settings


def report(results: Json) -> str:
    """Format the results."""
    return "\n".join([recovery(results["lan"]), propagation(results["lan"]), copies(results["copies"])])


def recovery(results: Json) -> str:
    """Format the traffic and duration of a recovery, compared with sending all entries."""
    rows = []
    for entry in results["recovery"]:
        push = entry["push"]["bytes"]
        peers = entry["stations"] - 1
        rows.append(
            [
                f"{entry['stations']} stations, {entry['keys']:,} keys, {entry['changes']} changed",
                f"{entry['bytes']:,}",
                f"{entry['frames']}",
                f"{entry['equal_ms']:.0f}",
                f"{entry['quiet_ms']:.0f}",
                f"{push:,}",
                f"{entry['bytes'] / push:.3f} x",
                f"{peers * push:,}",
                f"{entry['bytes'] / (peers * push):.4f} x",
            ]
        )
    head = ["SIMULATED", "bytes", "frames", "equal, ms", "quiet, ms", "push by one", "ratio", "by all", "ratio"]
    notes = [
        "SIMULATED: real cores; all frames of all stations, with acknowledgements, encoded as on the wire. "
        f"Each frame takes {results['delay_ms']:g} ms and computation takes no time.",
        "One station was down while the others changed keys. equal: time from its restart until all stations agree. "
        "quiet: until the last frame arrives.",
        "push: bytes to send all entries to the recovering station from one peer, or from all peers, 100 per frame.",
    ]
    return table("One recovery of the LAN update layer", head, rows, notes)


def propagation(results: Json) -> str:
    """Format the time for one change to reach all stations."""
    rows = [
        [
            f"{entry['stations']} stations",
            *(f"{entry[key]:.1f}" for key in ("first_p50_ms", "last_p50_ms", "last_max_ms")),
            f"{entry['frames']:,.0f}",
            f"{entry['bytes']:,.0f}",
            f"{entry['simulated']['equal_ms']:.0f}",
            f"{entry['simulated']['frames']:,}",
            f"{entry['simulated']['bytes']:,}",
        ]
        for entry in results["spread"]
    ]
    head = ["", "REAL: first, p50", "last, p50", "last, max", "frames", "bytes", "SIMULATED: last", "frames", "bytes"]
    notes = [
        f"REAL: processes on this machine, durability FULL, {results['spread'][0]['changes']} changes.",
        "first, last: milliseconds from the `config set` request until the change is durable and in effect at the "
        "station that received it, and at the last station. frames, bytes: total for one change.",
        f"SIMULATED: each frame takes {results['delay_ms']:g} ms and computation takes no time.",
    ]
    return table("Propagation of one configuration change", head, rows, notes)


def copies(results: Json) -> str:
    """Format the latency at each value of the setting `copies`."""
    rows = []
    for rate, result in results.items():
        single = next(iter(result.values()))
        for name, entry in result.items():
            ratios = [f"{entry[path]['p50'] / single[path]['p50']:.2f} x" for path in ("one", "two")]
            commits = " + ".join(f"{commit['p50_ms']:.2f}" for commit in entry["commits"])
            rows.append([f"{name}, {rate} messages/s", *latency_cells(entry), *ratios, commits])
    notes = [
        "Milliseconds with 10 hosts at each of two stations, durability FULL; lowest p50 and p99 of all rounds.",
        "one: hosts at the sender's station. two: hosts at the other station, which holds the second copy.",
        "x: p50 relative to copies = 1. With copies = 2 the sender's station waits for its peer's acknowledgement, "
        f"which is sent at most once per {Settings().claims_tick // MS} ms.",
    ]
    head = ["REAL", "one p50", "p99", "two p50", "p99", "one x", "two x", "commits p50"]
    return table("Latency with the setting copies", head, rows, notes)
