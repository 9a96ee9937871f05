"""The text of `mss-station status`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from roamcast.mss_station.cli.output import format_bytes, format_table, format_time
from roamcast.mss_station.cli.status_hosts import Names, host_lines, hosts_section, station_names
from roamcast.mss_station.system.control import Json
from roamcast.transport.plain_text import printable
from roamcast.transport.plurals import counted

ROWS_SHOWN: Final = 40
"""The most rows of a table, or lines of a list, in the text form. `--json` is complete."""

_STREAM_KEYS: Final = ("stored", "delivered", "waiting", "stable", "known", "floor")


def format_status(status: Json, *, all_hosts: bool) -> str:
    """Return the summary lines, followed by the tables that have rows."""
    head = [*_station_lines(status), *_peer_lines(status["links"])]
    if status["store"]["state"] == "closed":  # most other sections are null
        head.append("the store is closed, so hosts, messages and settings are unknown here; ask another station")
        return "\n\n".join(filter(None, ["\n".join(head), _links_table(status["links"])]))
    names = station_names(status)
    summary = [
        *head,
        *_failover_lines(status),
        f"admits agents of {status['lowest_agent_version']} and later",
        *host_lines(status),
        *_message_log_lines(status, names),
        *_delivery_log_lines(status["log"]),
        *_wakeup_lines(status["wakeup"]),
        *_configuration_lines(status["configuration"]),
        *_catch_up_lines(status["catch_up"]),
        _topics_line(status["topics"]),
        *_live_lines(status),
        *_mail_lines(status["mail"]),
        *_membership_lines(status["group"]),
        *cluster_lines(status["clusters"]),
        *_pending_change_lines(status),
    ]
    tables = [
        _links_table(status["links"]),
        _streams_table(status["streams"], names),
        hosts_section(status, all_hosts=all_hosts),
        _rejections_table(status),
        format_table(["counter", "count"], list(status["counters"].items()), ROWS_SHOWN),
    ]
    return "\n\n".join(["\n".join(summary), *filter(None, tables)])


# ---- summary lines ----


def _station_lines(status: Json) -> Iterator[str]:
    station = status["station"]
    store = status["store"]
    yield (
        f"station {station['id']} (slot {station['slot']}) of group {station['group']}, start {station['starts']}, "
        f"process {station['process']}, version {station['version']}"
    )
    yield printable(f"hosts at {station['hosts']}, stations at {station['stations']}")
    refusal = None if status["uplinks"] == "open" else status["uplinks"]
    if refusal is None and not status["health"]["ready"]:
        refusal = status["health"]["text"]
    yield "messages from hosts: " + ("accepted" if refusal is None else printable(f"not accepted: {refusal}"))
    yield (
        f"store {store['state']}: database {format_bytes(store['log_bytes'])}, "
        f"write-ahead log {format_bytes(store['wal_bytes'])}, {format_bytes(store['free_bytes'])} free on disk, "
        f"commit p99 {store['commit_p99_ms']} ms"
    )
    problems = status["health"]["problems"]
    yield from (problem["text"] for problem in problems if problem["kind"] == "disk_slow")


def _peer_lines(links: list[Json]) -> Iterator[str]:
    """Quote what the peers say about themselves, unless they are well."""
    for link in links[:ROWS_SHOWN]:
        if (health := link["health"]) is not None:
            if not health["ready"]:
                yield printable(f"peer {link['id']} is not ready ({health['reason']}): {health['text']}")
            for problem in health["problems"]:
                yield printable(f"peer {link['id']} has a problem ({problem['kind']}): {problem['text']}")


def _failover_lines(status: Json) -> Iterator[str]:
    failover = status["failover"]
    copies = counted(failover["copies"], "copy", "copies")
    yield f"{copies} of a message before it is acknowledged"
    yield from (f"one copy: {each['text']}" for each in status["health"]["problems"] if each["kind"] == "one_copy")
    if failover["isolated"]:
        yield "isolated: no peer stores this station's messages, so hosts with a resume token are sent elsewhere"


def _message_log_lines(status: Json, names: Names) -> Iterator[str]:
    entries = counted(status["rows"], "entry", "entries")
    line = f"message log: position {status['position']}, {entries} ({format_bytes(status['row_bytes'])})"
    if status["collection_held_by"]:
        line += f"; garbage collection waits for {_collection_holder(status, names)}"
    yield line
    backlog = status["backlog"]
    yield f"backlog on disk: {counted(backlog['entries'], 'entry', 'entries')} ({format_bytes(backlog['bytes'])})"
    if status["lean_rows"]:
        yield f"header-only entries: {status['lean_rows']}, bodies requested from peers: {status['bodies_awaited']}"
    oldest = status["oldest_undelivered"]
    if oldest is None:
        yield "no message waits for a causal predecessor"
        return
    slot, number = oldest["message"]
    awaited = oldest["waits_for"]
    if isinstance(awaited, list | tuple):
        awaited = f"message {awaited[1]} of {names.get(awaited[0], awaited[0])}"
    yield f"the oldest undelivered message is {number} of {names.get(slot, slot)}; it waits for {awaited}"


def _collection_holder(status: Json, names: Names) -> str:
    """Name the station that holds back garbage collection most."""
    slot = status["collection_held_by"]
    return "this station" if slot == status["station"]["slot"] else names.get(slot, str(slot))


def _delivery_log_lines(log: Json) -> Iterator[str]:
    line = (
        f"delivery log: segment {log['segment']}, {counted(log['events'], 'event')}, {log['waiting']} not written yet"
    )
    yield line + (f"; it cannot be written: {log['problem']}" if log["problem"] else "")
    if (upload := log["upload"]) is not None:
        last = f"last upload {upload['last'][:19]}" if upload["last"] else "no upload yet"
        problem = f"; failed: {upload['problem']}" if upload["problem"] else ""
        yield f"{last}, {counted(upload['waiting'], 'segment')} not uploaded{problem}"


def _wakeup_lines(wakeup: Json | None) -> Iterator[str]:
    if wakeup is not None:
        problem = f"; failed: {wakeup['problem']}" if wakeup["problem"] else ""
        yield f"wake-up webhook: {counted(wakeup['reported'], 'host')} reported, {wakeup['queued']} queued{problem}"


def _configuration_lines(config: Json) -> Iterator[str]:
    parts = [f"configuration: {counted(config['entries'] - config['tombstones'], 'entry', 'entries')}"]
    if config["unsent"]:
        parts.append(f"{sum(config['unsent'].values())} not yet sent to {', '.join(config['unsent'])}")
    if config["stale"]:
        parts.append("stale, changes are refused until this station has synchronised with an up-to-date peer")
    if config["found"]:
        parts.append(f"{config['found']} in lost+found (config list DIR --found)")
    parts += [f"{count} refused ({code})" for code, count in config["dropped"].items()]
    yield "; ".join(parts)
    yield from (f"fault: {text}" for text in config["faults"][:ROWS_SHOWN])


def _catch_up_lines(catch_up: Json) -> Iterator[str]:
    if catch_up["text"]:
        yield catch_up["text"]
    if paused := catch_up["paused_hosts"]:
        yield (
            f"delivery to {counted(paused, 'host')} is paused until the configuration is complete, because a "
            "subscription lacks its permission"
        )
    for id in catch_up["awaited"]:
        yield f"{id} may have that permission: start {id}, repeat the grant here, or declare {id} lost"


def _topics_line(topics: Json) -> str:
    return (
        f"topics: {topics['topics']}, {counted(topics['last_values'], 'retained message')}, "
        f"{counted(topics['subscriptions'], 'subscription')} of attached hosts, "
        f"presence {'on' if topics['presence'] else 'off'}"
    )


def _live_lines(status: Json) -> Iterator[str]:
    """Describe live messages, if there have been any or the station refuses them."""
    counts = dict(status["live"])
    for name, count in status["counters"].items():
        if name.startswith("live_"):
            counts[name.removeprefix("live_")] = count
    accepted = counts.pop("taken", 0)
    delivered = counts.pop("given", 0)
    dropped = ", ".join(f"{count} {cause}" for cause, count in counts.items())
    if accepted or delivered or dropped:
        yield f"live messages: {accepted} accepted, {delivered} delivered" + (
            f"; dropped: {dropped}" if dropped else ""
        )
    if status["live_refused"]:
        yield f"live messages are refused: {status['live_refused']}"


def _mail_lines(mail: Json) -> Iterator[str]:
    inbox = mail["inbox"]
    held = mail["held"]
    limits = mail["limits"]
    reader = f"read by {mail['reader']}" if mail["reader"] else "no reader"
    yield (
        f"station mail: {mail['sent']} sent, {inbox['delivered']} delivered, {inbox['mails']} unread "
        f"({format_bytes(inbox['bytes'])} of {format_bytes(limits['inbox_bytes'])}), {reader}"
    )
    if held["mails"]:
        yield f"station mail waiting for causal predecessors: {held['mails']} ({format_bytes(held['bytes'])})"
    if mail["postponed"]:
        yield f"station mail postponed because the inbox was full: {counted(mail['postponed'], 'time')}"
    for queue in mail["waiting"]:
        size = f"{format_bytes(queue['bytes'])} of {format_bytes(limits['mail_bytes'])}"
        since = format_time(queue["since"])
        yield f"station mail pending for {queue['station']}: {queue['mails']} ({size}), the oldest since {since}"
    for station, count in mail["lost"].items():
        yield f"station mail lost because {station} left the group: {count}"


def _membership_lines(group: Json) -> Iterator[str]:
    if joining := group["joining"]:
        copied = counted(joining["rows"], "log entry", "log entries")
        yield f"joining: {copied} copied from {joining['sponsor']} so far; hosts cannot attach yet"
    elif retiring := group["retiring"]:
        stage = "handing over the records of absent hosts" if retiring["handing"] else "moving hosts to other stations"
        yield f"retiring, successor {retiring['heir']}: {stage}"
        yield from (f"retirement waits: {text}" for text in retiring["obstacles"][:ROWS_SHOWN])
    elif not group["serving"]:
        yield "hosts cannot attach yet: not every station has confirmed this station as a member"
    for station, count in group["held"].items():
        yield f"holding {counted(count, 'host')} as the successor of {station}"
    yield from map(_former_member_line, group["ended"])


def _former_member_line(ended: Json) -> str:
    state = f"retired, successor {ended['heir']}" if ended["heir"] else "lost"
    line = f"{ended['id']} (slot {ended['slot']}): {state}"
    if ended["cut"] is None:
        return f"{line}, not final yet, waits for {', '.join(ended['waits_for'])}"
    line += f", final: its last message is number {ended['cut']}"
    if ended["guarded"]:
        line += "; backlog kept for its absent hosts"
    elif ended["released"]:
        line += "; its absent hosts have been released"
    return line


def _pending_change_lines(status: Json) -> Iterator[str]:
    """Describe invitations, joins and a key rotation that are in progress."""
    for invitation in status["invitations"]:
        yield f"invitation {'used' if invitation['used'] else 'open'}, until {invitation['until']}"
    for joining in status["newcomers"]:
        yield f"{joining['id']} is joining, waits for {', '.join(joining['waits_for'])}"
    if (awaited := status["rotation_waits_for"]) is not None:
        yield f"key rotation waits for {', '.join(awaited) or 'no station'}"


# ---- clusters ----


def cluster_lines(clusters: Json | None) -> list[str]:
    """Describe the station's role, each cluster, its gateways, and alarms. A flat group (None) has no lines."""
    if clusters is None:
        return []
    role = "" if clusters["role"] == "station" else f"a {clusters['role']} "
    active = ", and has taken over" if clusters["role"] == "standby" and clusters["forwards"] else ""
    unused = "not in use, see the alarm; by the setting " if clusters["parted"] else ""
    lines = [f"clusters: {unused}this station is {role}in {' and '.join(clusters['own'])}{active}"]
    for cluster in clusters["clusters"]:
        members = f"cluster {cluster['name']}: {', '.join(cluster['stations'])}"
        lines.append("; ".join([members, *map(_lag, cluster["behind"])]))
    lines += [_gateways_line(joint) for joint in clusters["joints"] if joint["gateways"]]
    lines += [_beyond_line(report) for report in clusters["beyond"] if report["rows"] or report["silent"]]
    lines += [
        f"alarm: {' and '.join(pair)} have no gateway left: the group is one flat cluster until settings/clusters is "
        "set again"
        for pair in clusters["parted"]
    ]
    return lines


def _lag(station: Json) -> str:
    behind = f"{counted(station['rows'], 'message')} behind" if station["rows"] else ""
    silent = "" if station["live"] else "silent"
    return f"{station['station']} is {', '.join(filter(None, [behind, silent]))}"


def _gateways_line(joint: Json) -> str:
    gateways = ", ".join(f"{id} (standby)" if id in joint["standbys"] else id for id in joint["gateways"])
    state = "all are silent, so stations send to each other directly"
    if joint["forwards"]:
        state = f"{joint['forwards']} forwards"
    return f"between {' and '.join(joint['clusters'])}: {gateways}; {state}"


def _beyond_line(report: Json) -> str:
    behind = f"some stations lack messages, {report['rows']} at most" if report["rows"] else ""
    silent = f"{', '.join(report['silent'])} silent" if report["silent"] else ""
    return f"beyond {report['gateway']}: {'; '.join(filter(None, [behind, silent]))}"


# ---- tables ----


def _links_table(links: list[Json]) -> str:
    rows = [
        [
            f"{link['id']} ({link['slot']})",
            "linked" if link["linked"] else "not linked",
            "never" if link["heard_s"] is None else f"{link['heard_s']:.1f} s ago",
            link["starts"],
            "unknown" if link["health"] is None else "ready" if link["health"]["ready"] else "not ready",
            _link_problem(link),
        ]
        for link in links
    ]
    return format_table(["peer", "state", "last frame", "starts", "health", "problem"], rows, ROWS_SHOWN)


def _link_problem(link: Json) -> str:
    problem: str = link["refusal"] or link["reason"]
    return f"{problem} (dialling {link['endpoint']})" if problem and link.get("endpoint") else problem


def _streams_table(streams: list[Json], names: Names) -> str:
    rows = [
        [names.get(stream["origin"], stream["origin"]), *(stream[key] for key in _STREAM_KEYS)] for stream in streams
    ]
    return format_table(["origin", "stored", "delivered", "waiting", "stable", "known", "collected"], rows, ROWS_SHOWN)


def _rejections_table(status: Json) -> str:
    counts = dict(status["refused_keys"])
    for domain, reasons in status["handshakes_failed"].items():
        counts |= {f"{domain}: {reason}": count for reason, count in reasons.items()}
    return format_table(["refused keys and failed handshakes", "count"], list(counts.items()), ROWS_SHOWN)
