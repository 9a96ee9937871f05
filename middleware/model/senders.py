"""The rights of senders, and the sums of bytes that the limits on senders and queues need."""

from __future__ import annotations

from collections.abc import Container, Iterable
from dataclasses import dataclass

from roamcast.middleware.model.backlog import EVERYBODY, BacklogMessage, queue_of
from roamcast.middleware.model.rows import DIRECT_KINDS, MESSAGE_KINDS, Kind, Row

_MAIL, _BROADCAST = Kind.MAIL, Kind.BROADCAST  # reading a member of an enum is slow

Hosts = Container[int] | None
"""A set of host numbers; None for all hosts."""


@dataclass(frozen=True, slots=True)
class Senders:
    """The hosts that may broadcast and send direct messages, and those that no quota applies to."""

    broadcast: Hosts = None
    direct: Hosts = None
    open_recipients: Hosts = frozenset()
    """The hosts that even those outside `direct` may send direct messages to."""
    exempt: Hosts = frozenset()

    def may_broadcast(self, host: int) -> bool:
        """Return whether `host` may send to every host."""
        return self.broadcast is None or host in self.broadcast

    def may_send(self, host: int, addressee: int) -> bool:
        """Return whether `host` may send direct messages to `addressee`."""
        if self.direct is None or host in self.direct:
            return True
        return self.open_recipients is None or addressee in self.open_recipients

    def is_exempt(self, host: int) -> bool:
        """Return whether `host` is free of all quotas."""
        return self.exempt is None or host in self.exempt

    def has_backlog_limit(self, host: int) -> bool:
        """Return whether `recipient_backlog_max` applies. At a backend, it would let some hosts shut out the rest."""
        return not self.is_exempt(host) and (self.open_recipients is None or host not in self.open_recipients)


def _change(sums: dict[int, int], key: int, size: int) -> None:
    if total := sums.get(key, 0) + size:
        sums[key] = total
    else:
        sums.pop(key, None)


class TableSums:
    """The payload bytes of the entries in a message table. Header-only entries count in full."""

    def __init__(self, rows: Iterable[Row]) -> None:
        self.by_sender: dict[int, int] = {}
        self.by_queue: dict[int, int] = {}
        """With `by_sender`, the sums of the messages."""
        self.refusals: dict[int, int] = {}
        """The sums of the refusals and arrival reports, by the sender that gets them."""
        self.count(rows, 1)

    def count(self, rows: Iterable[Row], sign: int) -> None:
        """Add entries to the sums, or subtract them if `sign` is -1."""
        for row in rows:
            kind, size = row.kind, sign * row.size
            if kind in MESSAGE_KINDS:
                queue = (
                    -row.addressee if kind is _MAIL else EVERYBODY if kind is _BROADCAST else queue_of(row.addressee)
                )
                _change(self.by_sender, row.host, size)
                _change(self.by_queue, queue, size)
            elif kind in DIRECT_KINDS:
                _change(self.refusals, row.addressee, size)


class BacklogSums:
    """The payload bytes of the entries in a backlog, by sender. Header-only entries count in full."""

    def __init__(self) -> None:
        self.totals: dict[int, int] = {}
        self.by_audience: dict[int, dict[int, int]] = {}
        """With `totals`, the sums of each sender's messages."""
        self.refusals: dict[int, int] = {}

    def count(self, row: Row | BacklogMessage, audience: int, sign: int) -> None:
        """Add an entry of `audience` to the sums, or subtract it if `sign` is -1."""
        if row.kind in MESSAGE_KINDS:
            _change(self.totals, row.host, sign * row.size)
            _change(self.by_audience.setdefault(row.host, {}), audience, sign * row.size)
            if row.host not in self.totals:
                del self.by_audience[row.host]
        elif row.kind in DIRECT_KINDS:
            _change(self.refusals, -audience, sign * row.size)
