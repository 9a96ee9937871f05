"""The rights of senders, and the bytes that each sender or recipient has in a part of the log."""

from __future__ import annotations

from collections.abc import Container, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from roamcast.middleware.model.rows import MESSAGE_KINDS, Kind, Row

if TYPE_CHECKING:
    from roamcast.middleware.model.backlog import BacklogMessage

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


class SenderBytes:
    """The payload bytes of the messages and of the refusals among some log entries, by sender.

    Header-only entries count in full.
    """

    def __init__(self, rows: Iterable[Row] = ()) -> None:
        self.by_host: dict[int, int] = {}
        self.refusals: dict[int, int] = {}
        for row in rows:
            self.add(row)

    def add(self, row: Row) -> None:
        """Count an entry."""
        if row.kind in MESSAGE_KINDS:
            self.by_host[row.host] = self.by_host.get(row.host, 0) + row.size
        elif row.kind is Kind.REFUSED:
            self.refusals[row.host] = self.refusals.get(row.host, 0) + row.size

    def remove(self, row: Row | BacklogMessage) -> None:
        """Stop counting an entry that was added."""
        if row.kind in MESSAGE_KINDS and (left := self.by_host.pop(row.host) - row.size):
            self.by_host[row.host] = left
        elif row.kind is Kind.REFUSED and (left := self.refusals.pop(row.host, 0) - row.size):
            self.refusals[row.host] = left


class RecipientBytes:
    """The payload bytes of the direct messages among some log entries, by recipient."""

    def __init__(self, rows: Iterable[Row]) -> None:
        self.by_host: dict[int, int] = {}
        for row in rows:
            self.add(row)

    def add(self, row: Row) -> None:
        """Count an entry."""
        if row.kind is Kind.MAIL:
            self.by_host[row.addressee] = self.by_host.get(row.addressee, 0) + row.size

    def remove(self, row: Row) -> None:
        """Stop counting an entry that was added."""
        if row.kind is Kind.MAIL and (left := self.by_host.pop(row.addressee, 0) - row.size):
            self.by_host[row.addressee] = left
