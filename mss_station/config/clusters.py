"""The cluster layout: the setting `clusters` with station ids resolved to slots.

A layout can reach a station before the news that its gateway has joined. That station treats the group as flat, and its
status shows a fault until the news arrives.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.cluster_syntax import Clusters, read_clusters
from roamcast.mss_station.config.replacements import newest_ids
from roamcast.mss_station.config.schema import StationRecord
from roamcast.mss_station.errors import SchemaError


class ClusterRegistry:
    """The layout for the setting `clusters`, computed lazily because station records arrive one by one.

    A station that has left the group keeps its place until it is replaced (replacements.py). A station without a record
    is omitted. If that makes the layout invalid, the group is flat until the record arrives or the setting changes.

    Args:
        slot_of: Returns the slot for a station id, or None if the station is unknown.
        members: Returns the records of all current and former stations, by slot.
    """

    def __init__(self, slot_of: Callable[[str], int | None], members: Callable[[], Sequence[StationRecord]]) -> None:
        self._slot_of = slot_of
        self._members = members
        self._text = ""
        self._outdated = False
        self._clusters = Clusters()
        self._layout = Layout()
        self._faults: list[str] = []

    def write(self, text: str) -> None:
        """Set the text of the setting, which must be valid."""
        self._text = text
        self._outdated = True

    def stations_changed(self) -> bool:
        """Note that `slot_of` may give different results. Return whether the layout may change."""
        self._outdated = bool(self._text)
        return self._outdated

    @property
    def clusters(self) -> Clusters:
        """The parsed setting."""
        self._refresh()
        return self._clusters

    @property
    def layout(self) -> Layout:
        """The layout for the protocol cores."""
        self._refresh()
        return self._layout

    @property
    def faults(self) -> list[str]:
        """One message for each problem of the setting."""
        self._refresh()
        return self._faults

    def _refresh(self) -> None:
        if not self._outdated:
            return
        self._outdated = False
        self._clusters = clusters = read_clusters(self._text)
        newest = newest_ids({*clusters.ids()}, self._members())
        slots = {id: self._slot_of(newest.get(id, id)) for id in clusters.ids()}
        names = {slot: id for id, slot in slots.items() if slot is not None}
        unknown = [id for id, slot in slots.items() if slot is None]
        self._faults = [f"settings/clusters names {id}, which this station does not know yet" for id in unknown]
        self._layout = clusters.layout(slots.get)
        if (fault := self._layout.fault(names.__getitem__, clusters.name)) is not None:
            self._layout = Layout()
            self._faults.append(f"settings/clusters: {fault}; the group is flat until this is corrected")


def check_members(text: str, members: Sequence[StationRecord]) -> None:
    """Raise SchemaError if an id in the setting stands for no member. `members` has all station records, by slot."""
    ids = read_clusters(text).ids()
    newest, records = newest_ids({*ids}, members), {record.id: record for record in members}
    for id in ids:
        known = records.get(newest.get(id, id))
        if known is None:
            raise SchemaError(f"clusters: there is no station {id!r}; `mss-station stations list` shows all")
        if known.state in schema.ENDED:
            name = "it" if known.id == id else id
            raise SchemaError(f"clusters: {known.id} is {known.state} and not a member; remove {name} from the setting")
