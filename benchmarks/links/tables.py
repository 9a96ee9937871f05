"""The tables of the link benchmark, as text."""

from __future__ import annotations

from collections.abc import Callable

from benchmarks.links.lone_message import RADIO_TAIL_S
from benchmarks.links.trial import BACKLOG_BODY_BYTES, TRANSFERS
from benchmarks.rig.child import Json
from benchmarks.rig.tables import table


def report(found: Json) -> str:
    links = found["links"]
    lines = [f"Each pair is Roamcast / MQTT ({found['baseline']}, QoS 1, TLS).", ""]
    lines += [f"{name}: {link['profile']}; payload {link['payload_bytes']:,} bytes" for name, link in links.items()]
    failures = [
        f"FAILED {name}, {system}, {trial['failure']}"
        for name, link in links.items()
        for system, trials in link["trials"].items()
        for trial in trials
        if trial["failure"]
    ]
    verdict = failures or ["Both systems delivered every message once and in order."]
    tables = [_sessions(links), _transfers(links)] if links else []
    lone = [_lone(found["lone"])] if found.get("lone") else []
    return "\n".join([*lines, "", *tables, *lone, *verdict])


def _lone(systems: Json) -> str:
    rows = [
        [
            f"{system}, {step}",
            str(cost["packets"]),
            str(cost["ip_bytes"]),
            f"{cost['ip_bytes'] / systems['MQTT'][step]['ip_bytes']:.2f}",
            f"{cost['radio_seconds']:.1f}",
        ]
        for step in ("send", "receive")
        for system, steps in systems.items()
        for cost in [steps[step]]
    ]
    notes = [f"radio: a model that stays on for {RADIO_TAIL_S:g} s after each packet."]
    return table("One message of 128 bytes", ["client", "packets", "IP bytes", "of MQTT's", "radio, s"], rows, notes)


def _sessions(links: Json) -> str:
    rows = [
        [
            name,
            _pair(link, "attach", _seconds),
            _ratio(link, "attach"),
            " / ".join(str(sum(trial["reconnects"] for trial in trials)) for trials in link["trials"].values()),
            _pair(link, "backlog up", lambda step: f"{1000 * step['queue_seconds'] / step['messages']:.2f}"),
        ]
        for name, link in links.items()
    ]
    notes = [
        "time ratio: Roamcast's time divided by MQTT's. Above 1, Roamcast is slower.",
        "reconnects: answered connections that the benchmark did not ask for, in all steps and rounds.",
        "offline send: time to queue one message of the backlog. The transfer times below exclude it.",
    ]
    return table("Sessions", ["link", "attach, s", "time ratio", "reconnects", "offline send, ms"], rows, notes)


def _transfers(links: Json) -> str:
    rows = [
        [
            f"{name}, {transfer.name}",
            _pair(link, transfer.name, _seconds),
            _ratio(link, transfer.name),
            _pair(link, transfer.name, lambda step: f"{step['goodput_bits_per_s'] / 1000:,.1f}"),
            _pair(link, transfer.name, lambda step: f"{step['wire_bytes'] / 1000:.1f}"),
            _pair(link, transfer.name, lambda step: f"{step['seconds'] / step['line_seconds']:.2f}"),
        ]
        for name, link in links.items()
        for transfer in TRANSFERS
    ]
    head = ["transfer", "time, s", "time ratio", "goodput, kbit/s", "wire, kB", "time / line time"]
    notes = [
        "large: the payload as one message on an open connection.",
        f"backlog: the payload as {BACKLOG_BODY_BYTES}-byte messages queued while offline; includes the reconnect.",
        "line time: wire bytes in the direction of the transfer, divided by the rate. It excludes delay and stalls.",
        "Roamcast syncs messages to disk at the sender and the station; MQTT keeps them in memory.",
    ]
    return table("Transfers", head, rows, notes)


def _medians(link: Json, step: str) -> list[Json | None]:
    """Return each system's round with the median time, or None if the step did not finish in some round."""
    medians = []
    for trials in link["trials"].values():
        rounds = [trial["steps"].get(step) for trial in trials]
        medians.append(sorted(rounds, key=lambda one: one["seconds"])[len(rounds) // 2] if all(rounds) else None)
    return medians


def _pair(link: Json, step: str, cell: Callable[[Json], str]) -> str:
    return " / ".join(cell(median) if median else "failed" for median in _medians(link, step))


def _ratio(link: Json, step: str) -> str:
    roamcast, mqtt = _medians(link, step)
    return f"{roamcast['seconds'] / mqtt['seconds']:.2f}" if roamcast and mqtt else "-"


def _seconds(step: Json) -> str:
    return f"{step['seconds']:.3f}" if step["seconds"] < 1 else f"{step['seconds']:.2f}"
