"""Ground truth about the data that disappeared with lost stations, read from their disks."""

from __future__ import annotations

from roamcast.middleware.model.packs import unpack
from roamcast.middleware.model.rows import STATION_KINDS, SUBSCRIPTION_KINDS, Kind, MessageId, Row
from roamcast.middleware.model.settings import AUTO_COPIES
from roamcast.middleware.simulator.engine.disk import stored_rows
from roamcast.middleware.simulator.engine.items import decode_item
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.nodes.group import Group


class Losses:
    """Decides whether a loss that the protocol reports is real. `copies` is the stations' setting of that name."""

    def __init__(self, group: Group, copies: int) -> None:
        self._group = group
        self._copies = copies
        self.bodies: set[str] = set()
        """Labels of direct messages whose header is replicated but whose body is lost. Their senders get no report."""

    @property
    def copied(self) -> bool:
        """Whether every acknowledged message must survive: it was at two stations, and only one station is lost."""
        group = self._group
        if len(group.lost) != 1:
            return False
        return not group.stations[group.lost[0]].had_one_copy if self._copies == AUTO_COPIES else self._copies > 1

    @property
    def may_lose_delivered(self) -> bool:
        """Whether a delivered message may have had its only copy at a lost station."""
        return self.is_any_lost and not self.copied

    @property
    def is_any_lost(self) -> bool:
        """Whether a station has been declared lost."""
        return bool(self._group.lost)

    @property
    def may_notify_all(self) -> bool:
        """Whether every host may be notified of a gap: one copy was possible, or another station was removed too."""
        group = self._group
        allowed_one_copy = any(node.allowed_one_copy for node in group.stations.values())
        return self.is_any_lost and (allowed_one_copy or len(group.ended) > 1)

    def had_no_token(self, host: str) -> bool:
        """Return whether the host began without a resume token, so that it may not recognise a resent message."""
        return self._group.named[host].began_without_token

    def _cut(self, slot: int) -> int | None:
        """Return the last surviving number of a lost station's stream, or None if no station has settled it yet."""
        views = [self._group.stations[living].disk.state.view for living in self._group.slots]
        cuts = (view.final[slot].cut for view in views if view is not None and slot in view.final)
        return next(cuts, None)

    def gone(self, label: str) -> bool:
        """Return whether the message, or its body, existed only at a lost station."""
        if label in self.bodies:
            return True
        for slot in self._group.lost:
            cut = self._cut(slot)
            if cut is None:
                continue
            for (origin, n), row in stored_rows(self._group.stations[slot].disk.state).items():
                if origin == slot and n > cut and label in self._labels(row):
                    return True
        return False

    def give_up(self, message: MessageId) -> None:
        """Record that the body of a direct message is lost."""
        rows = (stored_rows(node.disk.state).get(message) for node in self._group.stations.values())
        self.bodies |= {label for row in rows if row is not None and not row.lean for label in self._labels(row)}

    def holders(self, label: str) -> list[int]:
        """Return the slots of the serving stations that have the message."""
        return [
            slot
            for slot in self._group.slots
            if self._group.stations[slot].serves()
            for row in stored_rows(self._group.stations[slot].disk.state).values()
            if label in self._labels(row)
        ]

    def may_have_gap(self, host: str) -> bool:
        """Return whether a lost station had custody of the host or its spool, directly or as a successor."""
        numbers = {node.number for node in self._group.hosts if node.name == host}
        lost = [self._group.stations[slot].disk.state for slot in self._group.lost]
        held = [host for state in lost for host, _, _ in (*state.records, *state.held)]
        return not numbers.isdisjoint(held)

    def _labels(self, row: Row) -> list[str]:
        if row.item is None or row.kind in STATION_KINDS:
            return []
        item = decode_item(row.item)
        if item.body and row.kind not in SUBSCRIPTION_KINDS:
            is_pack = item.count > 1 and row.kind is not Kind.REFUSED
            bodies = unpack(item.body, item.count) if is_pack else [item.body]
            return [body.partition(b" ")[0].decode() for body in bodies]
        return self._group.named[item.sender].labels_in(item)


def check_body_lost(group: Group, losses: Losses | None, message: MessageId) -> None:
    """Check and record a station's report that a body is lost: its origin must be lost, and no other may have it."""
    wrong = [] if message[0] in group.lost else [f"station {message[0]}, its origin, is not lost"]
    for slot in group.slots:
        state = group.stations[slot].disk.state
        row = stored_rows(state).get(message)
        if (row is not None and not row.lean) or message in state.items:
            wrong.append(f"station {slot} has it")
    if wrong or losses is None:
        raise Violation("body wrongly lost", [f"the body of {message} is reported as lost", *wrong])
    losses.give_up(message)
