"""The format of the application logs, and their reader.

Each agent process appends JSON lines to its own file, one write per line, so a kill can truncate only the last line.
Every line has `event`, `host` and `t` (microseconds of the machine's monotonic clock). `uid` names a message.

    start         The agent was opened. Without an `end` before it, the previous process was killed.
    end           The agent was closed.
    call          The host is about to send `uid` to `to` (null: broadcast), perhaps with `topic` and `retain`.
    sent          broadcast(), send() or reply() returned a receipt with `key`.
    failed        broadcast() or send() raised, so nothing was sent.
    receipt       The `outcome`: stored, unknown or refused. `stored` may be followed by lost or refused.
    delivered     The application received `uid`, perhaps with `topic` and `stamp`.
    retained      The application received `uid` as the retained message of `topic`, with `stamp`.
    acking        The host is about to acknowledge everything up to `uid`.
    acked         ack() returned.
    gap           A Discontinuity: messages were missed.
    lost          StateLost: the host continues as a new incarnation.
    request       The host is about to subscribe to `topic` (`state` "in") or to unsubscribe ("out").
    change        A Subscription event, with `topic` and `state`.
    change_acked  That event was acknowledged during the session `epoch` (0: while detached).
    presence      A Presence event about the host `of`, with `attempt`, `online` and `stamp`; `retain` if retained.
    attached      The session `epoch` is open. Another thread writes this, so it is not in program order.
    revoke        The operator is about to revoke the host's permission to receive on `topic`.

`call` and `acking` show what was in progress at a kill; where they are missing, `sent` and `acked` stand for them.
Other events, such as moves, may appear too.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

KINDS = frozenset({"start", "end", "call", "sent", "failed", "receipt", "delivered", "acking", "acked", "gap", "lost"})
KINDS |= {"request", "retained", "change", "change_acked", "presence"}


@dataclass(slots=True, frozen=True)
class Event:
    """One line of a host's log. Fields that do not apply keep their defaults."""

    kind: str
    uid: str = ""
    to: str | None = None
    t: int = 0
    outcome: str = ""
    topic: str = ""
    retain: bool = False
    state: str = ""
    stamp: tuple[int, ...] = ()
    of: str = ""
    attempt: int = 0
    online: bool = False
    epoch: int = 0
    key: tuple[str | int, ...] = ()


@dataclass(slots=True)
class History:
    """The content of all logs. `events` has each host's events in program order, over all its boots."""

    events: dict[str, list[Event]] = field(default_factory=dict)
    revoked: dict[tuple[str, str], list[int]] = field(default_factory=dict)
    """(host, topic) -> the times at which the operator began to revoke the permission to receive."""
    attached: dict[str, list[tuple[int, int]]] = field(default_factory=dict)
    """Host -> (time, epoch) of each session that it opened."""
    others: list[dict[str, object]] = field(default_factory=list)

    def add_unordered(self, entry: dict[str, Any]) -> None:
        """Add a line that is not part of a host's program order."""
        if entry["event"] == "revoke":
            self.revoked.setdefault((entry["host"], entry["topic"]), []).append(entry["t"])
            return
        if entry["event"] == "attached":
            self.attached.setdefault(entry["host"], []).append((entry["t"], entry.get("epoch", 0)))
        self.others.append(entry)


def load(paths: Iterable[Path]) -> History:
    """Read log files. The boots of a host are in separate files, and are ordered by their first lines.

    Raises:
        ValueError: a line other than the last of its file is not JSON, or lacks a field.
    """
    blocks: dict[str, list[tuple[int, list[Event]]]] = {}
    history = History()
    for path in sorted(paths):
        mine: dict[str, list[Event]] = {}
        lines = path.read_text(encoding="utf-8").split("\n")
        for number, line in enumerate(lines, 1):
            if not line:
                continue
            try:
                entry = json.loads(line)
                if entry["event"] in KINDS:
                    mine.setdefault(entry["host"], []).append(event_of(entry))
                else:
                    history.add_unordered(entry)
            except (json.JSONDecodeError, KeyError) as error:
                if number == len(lines):
                    continue  # truncated by a kill
                raise ValueError(f"{path}, line {number}: not a line of an application log: {line!r}") from error
        for host in mine:
            blocks.setdefault(host, []).append((mine[host][0].t, mine[host]))
    for host in sorted(blocks):
        blocks[host].sort(key=lambda block: block[0])
        history.events[host] = [event for _, block in blocks[host] for event in block]
    return history


def event_of(entry: dict[str, Any]) -> Event:
    """Convert a log line to an event. Raises KeyError if a required field is missing."""
    more = {
        name: entry[name] for name in ("topic", "retain", "state", "of", "attempt", "online", "epoch") if name in entry
    }
    stamp = tuple(entry.get("stamp", ()))
    main = (entry["event"], entry.get("uid", ""), entry.get("to"), entry["t"], entry.get("outcome", ""))
    return Event(*main, stamp=stamp, key=tuple(entry.get("key", ())), **more)
