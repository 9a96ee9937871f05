"""The exchange of views in CLAIMS: this station's view in wire form, and the views that its peers have reported."""

from __future__ import annotations

from roamcast.middleware.model.message_table import MessageTable
from roamcast.middleware.model.view import Closing, GroupView, View

Slots = tuple[int, ...]


class ViewExchange:
    """The views of one station and its peers. `membership.group` makes the decisions that follow from them."""

    def __init__(self, own: int, view: View, table: MessageTable) -> None:
        self.view = view
        """This station's view."""
        self.views: dict[int, GroupView] = {}
        """The last view that each current peer has reported to this process."""
        self._summary = _summarize(view)
        self._report: GroupView | None = None
        """The result of `report`, if it cannot change before the view does."""
        self._own = own
        self._table = table

    def follow(self, view: View) -> None:
        """Apply a new view of this station, and forget the reports of removed peers."""
        self.view = view
        self._summary = _summarize(view)
        self._report = None
        for slot in view.closed:
            self.views.pop(slot, None)

    def report(self) -> GroupView:
        """Return the view for CLAIMS. It includes a `Closing` until every peer reports that removal as final."""
        if self._report is not None:
            return self._report
        view = self.view
        ended = view.closed.items()
        closings = tuple(self._closing(slot, end) for slot, end in ended if not self._final_everywhere(slot))
        report = GroupView(*self._summary, view.serving, closings)
        self._report = None if ended else report
        return report

    def _closing(self, ended: int, successor: int) -> Closing:
        origins = self._table.origins
        return Closing(ended, successor, origins[ended].stored, origins[self._own].stored)

    def _final_everywhere(self, ended: int) -> bool:
        reported = (self.views.get(peer) for peer in self.view.living if peer != self._own)
        return ended in self.view.final and all(view is not None and ended in view.final for view in reported)

    def agrees(self, peer: int) -> bool:
        """Return whether the last view that `peer` reported matches this station's."""
        view = self.views.get(peer)
        return view is not None and (view.members, view.closed, view.final, view.released) == self._summary


def _summarize(view: View) -> tuple[Slots, Slots, Slots, Slots]:
    """Return the members and the closed, final and released stations, as `GroupView` lists them."""
    return view.members, tuple(sorted(view.closed)), tuple(sorted(view.final)), tuple(sorted(view.released))
