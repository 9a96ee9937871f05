"""Ground truth about the messages that entered the log more than once, because their sender failed over."""

from __future__ import annotations

from roamcast.middleware.model.rows import REFUSAL_KINDS, STATION_KINDS, Kind, MessageId, Row
from roamcast.middleware.simulator.engine.items import decode_item
from roamcast.middleware.simulator.nodes.group import Group


class Resends:
    """The log entries of each message, by label."""

    def __init__(self, group: Group) -> None:
        self._group = group
        self._entries: dict[str, dict[MessageId, Kind]] = {}
        self._labels: dict[MessageId, str] = {}

    def stored(self, row: Row) -> None:
        """Note an entry that has become durable at some station."""
        if row.kind not in STATION_KINDS and row.item is not None:
            item = decode_item(row.item)
            for label in self._group.named[item.sender].labels_in(item):
                self._entries.setdefault(label, {})[row.id] = row.kind
                self._labels[row.id] = label

    def was_resent(self, label: str) -> bool:
        """Return whether several stations have accepted or refused the message."""
        return len(self._entries.get(label, ())) > 1

    def is_disputed(self, label: str) -> bool:
        """Return whether one station has accepted the message and another has refused it. Any host may then lack it."""
        return len({kind in REFUSAL_KINDS for kind in self._entries.get(label, {}).values()}) > 1

    def is_refused(self, label: str) -> bool:
        """Return whether the message is in the log, and only as a refusal."""
        return label in self._entries and set(self._entries[label].values()) <= REFUSAL_KINDS

    def label_of(self, message: MessageId) -> str | None:
        """Return the label of the host's last message in the log entry with this id, or None."""
        return self._labels.get(message)

    def survives(self, label: str) -> bool:
        """Return whether the message was resent and one of its entries is not beyond the cut of a lost station."""
        views = [view for slot in self._group.slots if (view := self._group.stations[slot].disk.state.view)]
        kept = (all(view.cut_of(slot, n) == n for view in views) for slot, n in self._entries.get(label, ()))
        return self.was_resent(label) and any(kept)
