"""Result tables of `--topics`."""

from __future__ import annotations

from benchmarks.rig.child import Json
from benchmarks.rig.tables import table
from benchmarks.station.fan_out import PACED, SATURATED
from benchmarks.topics.direct_messages import BODY_BYTES, HOSTS_EACH
from benchmarks.topics.fan_out import BARE, BROADCAST, TOPIC


def report(results: Json) -> str:
    """Format the results."""
    return "\n".join(
        [
            fan(results["fan"]),
            headers(results["headers"]),
            subscribing(results["subscribing"]),
            attaching(results["attaching"]),
            revoking(results["revoking"]),
            presence(results["presence"]),
            mail(results["mail"]),
        ]
    )


def fan(results: list[Json]) -> str:
    """Format the CPU time per topic message and per delivery."""
    rows = []
    for entry in results:
        for mode in (SATURATED, PACED):
            topic, broadcast, bare = (entry["best"][f"{name} {mode}"] for name in (TOPIC, BROADCAST, BARE))
            per = topic["us_per_delivery"]
            spread = ", the same" if entry["same"] else ""
            rows.append(
                [
                    f"{entry['topics']} x {entry['subscribers']}{spread}, {mode}",
                    f"{entry['per_host']:g}",
                    f"{topic['messages_per_tick'] or 0:.1f}",
                    f"{topic['messages_per_frame']:.1f}",
                    f"{topic['header_bytes']:.1f}",
                    f"{topic['us_per_message']:,.0f}",
                    f"{per:.2f}",
                    f"{broadcast['us_per_delivery']:.2f}",
                    f"{per / broadcast['us_per_delivery']:.2f} x",
                    f"{bare['us_per_delivery']:.2f}",
                    f"{per / bare['us_per_delivery']:.2f} x",
                ]
            )
    head = ["topics x subscribers", "subs/host", "per tick", "per frame", "header", "us/message", "us/delivery"]
    notes = [
        "Station CPU above idle, user and system, with 1,000 attached hosts and 128-byte bodies; best round. "
        "Subscribers are drawn per topic unless marked as the same for all topics.",
        "per tick, per frame: messages batched together. header: host link bytes per delivery beyond the body and "
        "the names of sender and topic, including framing.",
        "broadcast, bare: microseconds per delivery for a station and a bare relay that have only that many hosts. "
        "ratio: the topic's cost relative to each.",
    ]
    return table("Topic messages, durability FULL", [*head, "broadcast", "ratio", "bare", "ratio"], rows, notes)


def headers(results: list[Json]) -> str:
    """Format the header sizes."""
    keys = ("item", "frame_to_host", "broadcast_to_host", "row", "frame_to_station", "broadcast_to_station")
    rows = [[f"{entry['topics']:,} topics", *(f"{entry[key]}" for key in keys)] for entry in results]
    head = ["", "payload", "frame to host", "broadcast", "log entry", "frame to station", "broadcast"]
    notes = [
        "Bytes beyond the body and the names, with one message per frame. log entry: without the payload it carries.",
        "Topic numbers are random 32-bit integers. They take 5 bytes, or fewer for one topic in 65,536.",
    ]
    return table("Header bytes of a topic message", head, rows, notes)


def subscribing(results: list[Json]) -> str:
    """Format the cost of subscribing."""
    rows = [
        [
            f"{entry['held']:,} existing{', retained message' if entry['value'] else ''}",
            f"{entry['here_us']:.0f}",
            f"{entry['there_us']:.0f}",
            f"{entry['bytes']:.0f}",
        ]
        for entry in results
    ]
    notes = [
        "CPU for decoding, core, commit and encoding, with 20 hosts per tick and no sockets. local: at the host's "
        "station, from SUB to the reply with any retained message. peer: at another station.",
        "bytes: sent to each other station, without CLAIMS.",
    ]
    return table("Cost of one subscription", ["subscriptions", "local us", "peer us", "bytes"], rows, notes)


def attaching(results: list[Json]) -> str:
    """Format the cost of attaching."""
    rows = [
        [
            f"{entry['held']:,} subscriptions",
            f"{entry['again']['here_us']:.0f}",
            f"{entry['moved']['here_us']:.0f}",
            f"{entry['moved']['there_us']:.0f}",
            f"{entry['moved']['bytes']:,.0f}",
        ]
        for entry in results
    ]
    head = ["", "reattach, us", "handoff: old station, us", "new station, us", "bytes between stations"]
    notes = ["From HELLO to the first acknowledgement, or to the PROGRESS entry after a handoff; 20 hosts per tick."]
    return table("Cost of one attach", head, rows, notes)


def revoking(results: list[Json]) -> str:
    """Format the cost of permission changes."""
    rows = [
        [f"{entry['held']:,} subscriptions", *(f"{entry[key]:.1f}" for key in ("added_ms", "one_ms", "all_ms"))]
        for entry in results
    ]
    notes = [
        f"CPU milliseconds during which the station is blocked, with {results[0]['hosts']:,} attached hosts and 10,000 "
        "topics. Revoking from all hosts writes each host's state, with all its subscriptions, and sends it one frame."
    ]
    head = ["per host", "add a topic", "revoke from one host", "revoke from all hosts"]
    return table("Cost of a permission change", head, rows, notes)


def presence(results: list[Json]) -> str:
    """Format the cost of presence."""
    keys = ("first", "again", "moved", "away", "back")
    rows = [
        [
            f"presence {'on' if entry['on'] else 'off'}",
            *(f"{entry[key]['rows']:.0f} / {entry[key]['bytes']:.0f}" for key in keys),
            *(f"{entry[key]['here_us'] + entry[key]['there_us']:.0f}" for key in keys),
        ]
        for entry in results
    ]
    names = ["first", "again", "moved", "away", "back"]
    notes = [
        "Log entries except PROGRESS / all bytes but CLAIMS, sent to each other station; then CPU us of both stations.",
        "first: first attach. again: reattach within the grace period. moved: handoff. away: the grace period "
        "expires. back: attach after that.",
    ]
    return table("Cost of presence per host", ["", *names, *(f"us {n}" for n in names)], rows, notes)


def mail(results: Json) -> str:
    """Format the direct-message rates."""
    rows = []
    for where in ("cores", "processes"):
        for result in results[where]:
            sent = result["bytes"] if "bytes" in result else result["encoded"]
            rows.append(
                [
                    f"{result['stations']} stations{', processes' if where == 'processes' else ''}",
                    f"{result['us_per_mail']:.1f}",
                    f"{result['group_rate']:,.0f}",
                    f"{result['own_rate']:,.0f}",
                    f"{sent:,.0f}" + (" encoded" if where == "processes" else ""),
                ]
            )
    notes = [
        f"Messages of {BODY_BYTES:,} bytes to random hosts; {HOSTS_EACH} hosts per station, each at its home station.",
        "us/message: CPU of one station per message in the group. group: messages that the group carries per CPU "
        "second of each station. station: the part of those that one station's hosts send.",
        "bytes: all frames between stations, per message. In one process there are no sockets or delivery log; each "
        "station accepts 8 messages per tick. Processes include both, and count a frame for all peers once.",
    ]
    head = ["", "us/message", "group, messages/CPU s", "station", "bytes/message"]
    return table("Direct messages by number of stations", head, rows, notes)
