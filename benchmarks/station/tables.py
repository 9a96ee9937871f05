"""Result tables of the default benchmark."""

from __future__ import annotations

from benchmarks.rig.child import Json
from benchmarks.rig.tables import latency_cells, table
from benchmarks.station.fan_out import FLOOR, FLOOR_PLAIN, PACED, SATURATED
from benchmarks.station.latency import BARE, FULL, NORMAL


def fan_out(results: list[Json]) -> str:
    """Format the CPU time per delivery of the station and the bare relay."""
    rows = []
    for entry in results:
        for mode in (SATURATED, PACED):
            station = entry["best"][f"station {mode}"]
            bare = entry["best"][f"bare {mode}"]
            rows.append(
                [
                    f"{entry['hosts']} hosts, {mode}",
                    f"{station['messages'] / station['seconds']:,.0f}",
                    f"{station['messages_per_tick'] or 0:.1f}",
                    f"{station['us_per_delivery']:.2f}",
                    f"{bare['us_per_delivery']:.2f}",
                    f"{station['us_per_delivery'] / bare['us_per_delivery']:.2f} x",
                    f"{station['deliveries_per_second'] / 1e6:.2f}",
                    f"{bare['deliveries_per_second'] / 1e6:.2f}",
                    f"{station['acks'] / station['deliveries']:.3f}",
                ]
            )
    head = ["", "messages/s", "per tick", "station", "bare", "ratio", "station M/s", "bare M/s", "acks"]
    notes = [
        "station, bare: CPU microseconds per delivery to one host, user and system, with the I/O thread; best round.",
        "bare: a pyzmq ROUTER with CURVE that shares one frame among all hosts; no ordering, storage or acks.",
        "per tick: messages per commit. M/s: million deliveries per second. acks: acknowledgements per delivery.",
    ]
    return table("Station CPU per delivery, durability FULL", head, rows, notes)


def split(results: list[Json]) -> str:
    """Format the station's CPU time by component."""
    columns = [(entry, mode) for entry in results for mode in (SATURATED, PACED)]
    parts = list(results[0]["split"][SATURATED]["main"])
    rows = [
        [f"main thread: {part}", *(f"{entry['split'][mode]['main'][part]:.3f}" for entry, mode in columns)]
        for part in parts
    ]
    for name, key in (("cipher, libzmq (user)", "other user"), ("kernel TCP (system)", "other system")):
        rows.append([f"I/O thread: {name}", *(f"{entry['split'][mode][key]:.3f}" for entry, mode in columns)])
    rows.append(["total, with timers", *(f"{entry['split'][mode]['us_per_delivery']:.3f}" for entry, mode in columns)])
    notes = [
        "Microseconds per delivery, from separate rounds with a timer around each component. Timers add overhead.",
    ]
    for entry in results:
        best = entry["best"]
        per_frame = best[f"station {SATURATED}"]["deliveries"] / best[f"station {SATURATED}"]["frames"]
        floor, plain = (best[name]["us_per_delivery"] / per_frame for name in (FLOOR, FLOOR_PLAIN))
        notes.append(
            f"{entry['hosts']} hosts: a bare relay that sends frames of the same size ({best[FLOOR]['frame_bytes']:,} "
            f"bytes, {per_frame:.0f} messages) takes {floor:.3f} us per delivery, and {plain:.3f} without CURVE, "
            f"so encryption costs {max(0.0, floor - plain):.3f}."
        )
    return table(
        "Station CPU by component", ["", *(f"{entry['hosts']} {mode}" for entry, mode in columns)], rows, notes
    )


def memory(results: list[Json]) -> str:
    """Format the memory per attached host and the CPU time per attach."""
    rows = [
        [
            f"{entry['hosts']} hosts",
            *(
                f"{entry['memory_kib_per_host'][name][when]:.0f}"
                for when in ("attached", "after_rounds")
                for name in ("station", "bare")
            ),
            f"{entry['messages']:,}",
            *(f"{entry['attach_cpu_us'][name]:,.0f}" for name in ("station", "bare")),
        ]
        for entry in results
    ]
    head = ["", "attached", "bare", "after rounds", "bare", "messages sent", "CPU us/attach", "bare"]
    notes = [
        "Resident KiB per host above the idle process. After the rounds this includes the log of all messages sent.",
        "attach: handshake, key check, HELLO, custody record, log entry and WELCOME. bare: handshake and first frame.",
    ]
    return table("Station memory per attached host, and CPU per attach", head, rows, notes)


def latency(paths: Json, agents: Json) -> str:
    """Format the host-to-host latencies."""
    bare = paths[BARE]
    rows = [
        ["bare relay", *latency_cells(bare), "", "", ""],
        *(
            [
                f"station, {name}",
                *latency_cells(paths[name]),
                f"{paths[name]['one']['p50'] / bare['one']['p50']:.2f} x",
                f"{paths[name]['two']['p50'] / bare['two']['p50']:.2f} x",
                " + ".join(f"{commit['p50_ms']:.2f}" for commit in paths[name]["commits"]),
            ]
            for name in (NORMAL, FULL)
        ),
        *([f"agents, {name}", *latency_cells(agents[name]), "", "", ""] for name in (NORMAL, FULL)),
    ]
    commits = sum(commit["p50_ms"] for commit in paths[FULL]["commits"])
    left = (paths[FULL]["two"]["p50"] - commits) / bare["two"]["p50"]
    notes = [
        "Milliseconds at 100 messages/s with 10 hosts per station; lowest p50 and p99 of all rounds.",
        "one, two: stations on the path. x: p50 relative to the bare relay.",
        f"FULL over two stations, minus its two sequential commits: {left:.2f} x the bare relay.",
        "agents: real agents with state files on disk, from the send call to the receiving application. "
        "p50 of the call alone: "
        + ", ".join(f"{name} {agents[name]['call']['p50']:.2f}" for name in (NORMAL, FULL))
        + ".",
    ]
    head = ["", "one p50", "p99", "two p50", "p99", "one x", "two x", "commits p50"]
    return table("Host-to-host latency over one and two stations", head, rows, notes)


def handoff(result: Json) -> str:
    """Format the handoff times."""
    row = [f"{result['moves']} moves", *(f"{result[key]:.1f}" for key in ("p50_ms", "p99_ms"))]
    row += [f"{result[key]:,}" for key in ("messages", "lost", "doubled", "disordered")]
    notes = ["Milliseconds from `Agent.move` to an open session at the other station; real agents, durability FULL."]
    head = ["", "p50", "p99", "messages sent", "lost", "duplicated", "out of order"]
    return table("Handoff on loopback under 100 messages/s", head, [row], notes)


def headers(results: list[Json], fans: list[Json]) -> str:
    """Format the header sizes."""
    rows = [
        [f"{entry['hosts']} hosts", *(f"{entry[key]:.2f}" for key in ("host_link", "between_stations", "claims_frame"))]
        for entry in results
    ]
    verdict = "equal" if headers_are_equal(results) else "NOT EQUAL: the header depends on the number of hosts"
    notes = [
        "Bytes beyond the body and the sender's name, with one message per frame. Messages of a tick share a frame.",
        "Not included: PROGRESS entries, which carry each active host's acknowledgement to all stations every 5 s.",
        f"One CLAIMS frame is sent per 20 ms of traffic. Host link and DATA sizes across host counts: {verdict}.",
    ]
    for entry in fans:
        best = entry["best"][f"station {SATURATED}"]
        notes.append(
            f"Host link in the saturated rounds with {entry['hosts']} hosts: {best['deliveries'] / best['frames']:.0f} "
            f"messages per frame, {best['header_bytes'] / best['deliveries']:.1f} header bytes per message."
        )
    head = ["", "host link", "between stations: DATA", "CLAIMS frame"]
    return table("Header bytes per message", head, rows, notes)


CLOCK_BYTES = 2
"""Tolerance for the hybrid clock's delta encoding, which grows with the time between messages."""


def headers_are_equal(results: list[Json]) -> bool:
    """Return whether header sizes are the same at all host counts, within `CLOCK_BYTES`."""
    between = [entry["between_stations"] for entry in results]
    return len({entry["host_link"] for entry in results}) == 1 and max(between) - min(between) <= CLOCK_BYTES
