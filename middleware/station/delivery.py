"""Delivery at a station: log entries get their positions, and each entry's consequences join the same write."""

from __future__ import annotations

from roamcast.middleware.custody.expiry import Expiry
from roamcast.middleware.delivery.downlink import Downlink
from roamcast.middleware.delivery.subscriptions import Subscriptions
from roamcast.middleware.live.service import Live
from roamcast.middleware.model.rows import CONTROL_KINDS, SUBSCRIPTION_KINDS, Kind
from roamcast.middleware.model.writes import PlaceRow
from roamcast.middleware.state.log_events import log_order
from roamcast.middleware.state.retained import SETTING_KINDS
from roamcast.middleware.state.station import StationState


class Delivery:
    """The step that takes causally ready entries from the message table and applies them to the other parts."""

    def __init__(
        self, station: StationState, expiry: Expiry, downlink: Downlink, subscriptions: Subscriptions, live: Live
    ) -> None:
        self.station = station
        self._expiry = expiry
        self._downlink = downlink
        self._subscriptions = subscriptions
        self._live = live

    def run(self, origin: int) -> None:
        """Deliver the next entries of the stream `origin` that are ready, and all entries that they unblock."""
        station = self.station
        if station.table.origins[origin].delivered == station.table.origins[origin].stored:
            return
        for row in station.causal.deliver(origin, station.fifo.copied):
            station.merge_clock(row.hlc)
            log_order(station, row)
            place = PlaceRow(row.slot, row.n, row.position or 0, row.hlc)
            if row.kind is Kind.BROADCAST:
                station.persist(place)
            elif row.kind in CONTROL_KINDS:
                station.persist(place, *self._expiry.membership(row))
                self._expiry.after(row)
            else:
                is_setting = row.kind in SETTING_KINDS and not station.topics.was_removed(row.addressee)
                station.persist(place, *(station.retained.placed(row) if is_setting else ()))
                self._downlink.placed(row)
                if row.kind in SUBSCRIPTION_KINDS:
                    self._subscriptions.placed(row)
            self._live.placed()
