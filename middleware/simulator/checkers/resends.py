"""Ground truth about the messages that entered the log more than once, because their sender failed over."""

from __future__ import annotations

from roamcast.middleware.model.rows import STATION_KINDS, Kind, MessageId, Row
from roamcast.middleware.simulator.engine.items import decode_item
from roamcast.middleware.simulator.nodes.group import Group


class Resends:
    """The log entries of each message, by label."""

    def __init__(self, group: Group) -> None:
        self._group = group
        self._entries: dict[str, dict[MessageId, Kind]] = {}

    def stored(self, row: Row) -> None:
        """Note an entry that has become durable at some station."""
        if row.kind not in STATION_KINDS and row.item is not None:
            item = decode_item(row.item)
            self._entries.setdefault(self._group.named[item.sender].label_of(item), {})[row.id] = row.kind

    def was_resent(self, label: str) -> bool:
        """Return whether several stations have accepted or refused the message."""
        return len(self._entries.get(label, ())) > 1

    def is_disputed(self, label: str) -> bool:
        """Return whether one station has accepted the message and another has refused it. Any host may then lack it."""
        return len({kind in (Kind.REFUSED, Kind.NOSUB) for kind in self._entries.get(label, {}).values()}) > 1

    def lost_an_entry(self, label: str) -> bool:
        """Return whether the message was resent and one of its entries disappeared with a lost station.

        A host that had received that entry cannot be recognized as having the message.
        """
        views = [self._group.stations[slot].disk.state.view for slot in self._group.slots]
        entries = self._entries.get(label, {})
        return len(entries) > 1 and any(
            view and view.cut_of(*message) < message[1] for view in views for message in entries
        )
