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
        self, ledger: StationState, expiry: Expiry, downlink: Downlink, subscriptions: Subscriptions, live: Live
    ) -> None:
        self.ledger = ledger
        self._expiry = expiry
        self._downlink = downlink
        self._subscriptions = subscriptions
        self._live = live

    def run(self, origin: int) -> None:
        """Deliver the next entries of the stream `origin` that are ready, and all entries that they unblock."""
        ledger = self.ledger
        if ledger.table.origins[origin].delivered == ledger.table.origins[origin].stored:
            return
        for row in ledger.causal.deliver(origin, ledger.fifo.copied):
            ledger.merge_clock(row.hlc)
            log_order(ledger, row)
            place = PlaceRow(row.slot, row.n, row.position or 0, row.hlc)
            if row.kind is Kind.BROADCAST:
                ledger.persist(place)
            elif row.kind in CONTROL_KINDS:
                ledger.persist(place, *self._expiry.membership(row))
                self._expiry.after(row)
            else:
                is_setting = row.kind in SETTING_KINDS and not ledger.topics.was_removed(row.addressee)
                ledger.persist(place, *(ledger.last.placed(row) if is_setting else ()))
                self._downlink.placed(row)
                if row.kind in SUBSCRIPTION_KINDS:
                    self._subscriptions.placed(row)
            self._live.placed()
