"""The durable record of the transfers of which this node has stored only a part.

Entries arrive in any order. Suppose that an operator adds a host to `readers`, and then moves a topic from `@phones` to
`@readers`. A node that has only the second change sees a revocation that nobody has made. So the commit that stores a
part of a transfer also stores its *source*, and the node is *incomplete* while it has any. A crash cannot hide that.

The entries of such a transfer are *provisional*. A node that stores another's provisional entries inherits their
sources, so that a mixture does not spread as complete. A joining node starts with its own id as a source.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from roamcast.middleware.lan_update.replica import Replica


@dataclass(slots=True)
class Transfer:
    """A partial transfer. The numbers are tickets (`end_marks`)."""

    extended: int = 0
    """When its last entry was stored."""
    inherited: int = 0
    """When its last entry came from a node other than its source."""
    keys: dict[str, None] | None = field(default_factory=dict)
    """The keys of its entries. None means that any entry may belong to it, as after a restart."""


class Completeness:
    """The partial transfers of one node."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self.transfers = {source: Transfer(keys=None) for source in sorted(replica.image.incomplete)}
        """The transfers, by source. Call `save` after a change."""

    @property
    def is_new(self) -> bool:
        """Whether this node has never caught up since it joined."""
        return self._replica.own in self.transfers

    def extend(self, source: str, keys: Iterable[str], ticket: int, *, is_inherited: bool) -> None:
        """Add stored entries to the transfer from `source`."""
        transfer = self.transfers.setdefault(source, Transfer(keys=None if self.is_new else {}))
        transfer.extended = ticket
        transfer.inherited = ticket if is_inherited else transfer.inherited
        if transfer.keys is not None:
            transfer.keys.update(dict.fromkeys(keys))

    def is_provisional(self, key: str, *, if_unknown: bool) -> bool:
        """Return whether the entry of `key` belongs to a partial transfer."""
        return any(if_unknown if each.keys is None else key in each.keys for each in self.transfers.values())

    def save(self) -> None:
        """Add the sources to the replica's next commit, if they have changed."""
        if self.transfers.keys() != self._replica.image.incomplete:
            self._replica.note_incomplete(frozenset(self.transfers))
