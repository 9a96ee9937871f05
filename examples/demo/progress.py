"""Follow a run through the growing application logs. This is an estimate for display; the checker is exact."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any


class Progress:
    """Running totals over the ``*.jsonl`` files of one directory. `read` brings them up to date."""

    def __init__(self, directory: Path, members: list[str]) -> None:
        """Follow the logs in `directory`. `members` are the hosts that must receive every broadcast."""
        self._directory = directory
        self._offsets: dict[Path, int] = {}
        self._broadcasts: set[str] = set()
        self._direct: dict[str, set[str]] = {name: set() for name in members}
        self._void: set[str] = set()
        """Messages with a receipt other than `stored`, which may never be delivered."""
        self._unacked: dict[str, dict[Path, list[str]]] = {name: {} for name in members}
        self._acked: dict[str, set[str]] = {name: set() for name in members}
        self._in_doubt: dict[str, list[str]] = {name: [] for name in members}
        """Messages whose acknowledgement has begun and not returned. They count unless they are delivered again."""
        self.sent = 0
        self.moves = 0
        self.first_at: dict[str, str] = {}
        """Station -> the first host that attached there."""
        self.changes: dict[tuple[str, str], list[str]] = {}
        """(host, topic) -> the states of its Subscription events."""
        self.away: dict[str, bool] = {}
        """Host -> whether the latest Presence event about it, at any subscriber, reported it offline."""
        self.others: list[dict[str, Any]] = []
        """Lines of other kinds (gap, lost, problem ...), in the order read."""

    @property
    def accepted(self) -> int:
        """The number of messages that were sent and are not known to be refused or lost."""
        return self.sent - len(self._void)

    @property
    def delivered(self) -> int:
        """The number of (message, host) pairs acknowledged so far."""
        return sum(map(len, self._acked.values()))

    def missing(self, without: frozenset[str] = frozenset()) -> int:
        """Count the (message, host) pairs that are sent and not acknowledged, except at the hosts in `without`."""
        return sum(len(self.missing_at(name)) for name in self._acked if name not in without)

    def missing_at(self, host: str) -> set[str]:
        """Return the broadcasts and direct messages for `host` that it has not acknowledged."""
        return (self._broadcasts | self._direct[host]) - self._acked[host] - self._void

    def read(self) -> None:
        """Read the complete lines that were added since the last call."""
        for path in sorted(self._directory.glob("*.jsonl")):
            with path.open("rb") as file:
                file.seek(self._offsets.get(path, 0))
                data = file.read()
            whole = data[: data.rfind(b"\n") + 1]
            self._offsets[path] = self._offsets.get(path, 0) + len(whole)
            for line in whole.splitlines():
                self._apply(path, json.loads(line))

    def _apply(self, path: Path, entry: dict[str, Any]) -> None:
        kind, host = entry["event"], entry.get("host", "")
        if kind == "sent":
            self.sent += 1
            if entry.get("topic"):
                return  # only the checker works out who must receive a topic message
            if entry["to"] is None:
                self._broadcasts.add(entry["uid"])
            elif entry["to"] in self._direct:
                self._direct[entry["to"]].add(entry["uid"])
        elif kind == "receipt":
            if entry["outcome"] != "stored":
                self._void.add(entry["uid"])
        elif kind in ("delivered", "acking", "acked", "start") and host not in self._acked:
            return
        elif kind == "delivered":
            self._unacked[host].setdefault(path, []).append(entry["uid"])
            in_doubt = self._in_doubt[host]
            if entry["uid"] in in_doubt:  # a kill has undone the acknowledgement
                self._acked[host].difference_update(in_doubt[in_doubt.index(entry["uid"]) :])
            in_doubt.clear()
        elif kind == "acked":
            self._in_doubt[host].clear()
        elif kind == "acking":
            unacked = self._unacked[host].pop(path, [])
            last = unacked.index(entry["uid"]) + 1 if entry["uid"] in unacked else 0
            self._in_doubt[host] = unacked[:last]
            self._acked[host].update(unacked[:last])
            self._unacked[host][path] = unacked[last:]
        elif kind == "start":
            self._unacked[host].pop(path, None)
        elif kind == "move":
            self.moves += 1
        elif kind == "attached":
            self.first_at.setdefault(entry["station"], host)
        elif kind == "change":
            self.changes.setdefault((host, entry["topic"]), []).append(entry["state"])
        elif kind == "presence":
            self.away[entry["of"]] = not entry["online"]
        elif kind not in ("call", "failed", "end", "request", "change_acked", "retained"):
            self.others.append(entry)
