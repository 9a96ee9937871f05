"""Skip presence that is older than presence which the application already has.

Presence entries of two stations can be concurrent. A station that was cut off may report an old session as offline
long after another has reported the next one as online. The newest acknowledged value of each host is therefore saved.

A retained value is compared only with the events of this process, because a new subscription must begin with one.
A gap discards all values, because the stations may have lost the newest.
"""

from __future__ import annotations

from roamcast.middleware.mobile_host.optional_facts import Presences, PresenceValue
from roamcast.middleware.model.rows import Item, Kind


class PresenceOrder:
    """The newest presence of each incarnation that one host has delivered."""

    def __init__(self, stored: Presences) -> None:
        self._stored = dict(stored)
        self._delivered: Presences = {}

    def admit(self, item: Item, is_retained: bool) -> PresenceValue | None:
        """Record and return the item's value, or return None if it is outdated."""
        host = item.sender, item.incarnation32
        order = item.number, item.kind is Kind.OFFLINE
        # A retained value is not compared with the saved one. If the newest value was lost with a station, the stations
        # have an older one, and a subscription after a restart would otherwise begin without any value.
        newest = self._delivered.get(host) or (None if is_retained else self._stored.get(host))
        if newest is not None and order < newest:
            return None
        self._delivered[host] = order
        return (*host, *order)
