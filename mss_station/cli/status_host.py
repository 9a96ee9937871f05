"""The text of `mss-station status --host`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from roamcast.mss_station.cli.output import format_bytes, format_table
from roamcast.mss_station.cli.status_hosts import limit_text, records_table, station_names
from roamcast.mss_station.config.agent_versions import LINK_VERSIONS
from roamcast.mss_station.system.control import Json
from roamcast.transport.plain_text import printable
from roamcast.transport.plurals import counted

_UNITS: Final = ((86_400, "d"), (3_600, "h"), (60, "min"), (1, "s"))


def format_host(status: Json, command: str) -> str:
    """Return the text about the host. `command` is the command line that has asked for it, without `--after`."""
    host = status["host"]
    lines = [*_summary_lines(status), *_contact_lines(host), *_waiting_lines(host)]
    more = "" if host["next"] is None else printable(f"next page: {command} --after {host['next']}")
    tables = [_messages_table(host["messages"]), more, records_table(status["records"])]
    return "\n\n".join(filter(None, ["\n".join(map(printable, lines)), *tables]))


def _summary_lines(status: Json) -> Iterator[str]:
    names, host = station_names(status), status["host"]
    elsewhere = f"not attached here; its last known station is {host['station']}"
    yield f"host {host['name']}: {'attached here' if status['attached'] else elsewhere}"
    if host["station_state"] == "unreachable":
        yield f"station {host['station']} is down or unreachable, so its last report may be out of date"
    elif host["station_state"] != "up":
        yield f"station {host['station']} is {host['station_state']}"
    if host["may_lag"]:
        yield "this station may lack recent messages and sessions; see `mss-station health`, and ask another station"
    if host["state"] == "expired":
        yield "expired: its messages are discarded until it returns"
    elif host["state"] == "left":
        yield "left: it has ended its membership, and no messages are kept for it"
    if host["needs_login"] and host["session"] != "attached":
        yield "it is not in settings/login-exempt, so it can attach only with a login that has not lapsed"
    if host["session"] != "never" and host["state"] != "left":
        yield _version_line(host["agent_version"], status["lowest_agent_version"])
    if host["name"] in status["holds"]["hosts"]:
        yield "held back: its messages wait until a backend has handled the earlier ones"
    yield from (limit_text(sender) for sender in status["limited_senders"] if sender["host"] == host["name"])
    for attempt in status["pending"]:
        yield f"waits for a session; it comes from {names.get(attempt['former'], attempt['former'])}"


def _version_line(version: str | None, lowest: str) -> str:
    if version is not None and LINK_VERSIONS[version] < LINK_VERSIONS[lowest]:
        return f"agent: {version}, which cannot attach until it is upgraded to {lowest} (settings/lowest-agent-version)"
    return f"agent: {version or 'unknown'}; the group admits {lowest} and later"


def _contact_lines(host: Json) -> Iterator[str]:
    session, station = host["session"], host["station"]
    if session == "never":
        yield "never heard: no device has attached as this host"
        return
    if host["heard_at"] is None:
        if host["state"] != "left":
            yield "last heard: unknown"
        return
    heard = f"last heard at {station} {format_age(host['heard_age_s'])} ago ({_utc(host['heard_at'])})"
    if session == "detached":
        yield f"{heard}; that session has ended"
    elif session == "interrupted":
        yield f"{heard} or later; that session was interrupted"
    elif session != "attached":
        yield f"{heard} or later"
    elif host["is_first_hand"]:
        yield heard
    else:
        yield f"{heard} or later; it {'is' if host['station_state'] == 'up' else 'was then'} attached there"


def _waiting_lines(host: Json) -> Iterator[str]:
    count, messages = host["waiting"], host["messages"]
    if count is None and not messages and host["next"] is None:
        yield "no further message waits"
    elif count == 0 and not host["waiting_is_partial"]:
        yield "no message waits"
    elif count is not None:
        first = f", the first for {format_age(messages[0]['age_s'])}" if messages else ""
        yield f"waiting: {'at least ' * host['waiting_is_partial']}{counted(count, 'message')}{first}"
    if messages and host["known_age_s"] is not None and not host["is_first_hand"]:
        yield f"{host['station']} last reported what it had sent {format_age(host['known_age_s'])} ago"
        if host["session"] == "attached" and host["station_state"] == "up":
            yield f"it may have sent later messages too; ask {host['station']} itself to know"


def _messages_table(messages: list[Json]) -> str:
    rows = [
        [
            message["key"],
            message["kind"] if message["topic"] is None else f"topic {message['topic']}",
            format_bytes(message["size"]),
            format_age(message["age_s"]),
            "sent, not acknowledged" if message["sent"] else "not known to be sent",
        ]
        for message in messages
    ]
    return format_table(["key", "kind", "size", "age", "state"], rows)


def format_age(seconds: float) -> str:
    """Format a duration with its two largest units, as in "3 h 12 min"."""
    left = int(seconds)
    parts: list[tuple[int, str]] = []
    for size, unit in _UNITS:
        if parts or left >= size:
            parts.append((left // size, unit))
            left %= size
    return " ".join(f"{count} {unit}" for count, unit in parts[:2] if count) or "0 s"


def _utc(time: str) -> str:
    return f"{time[:19].replace('T', ' ')} UTC"
