"""One station's position in the cluster layout: its near stations, and the gateways that connect it to the far ones.

It is recomputed whenever the layout or the view changes. If all gateways between two clusters have been removed, the
group falls back to the flat layout, because the clusters could not reach each other. See docs/internals/clusters.md.
"""

from __future__ import annotations

from roamcast.middleware.fifo_broadcast.layout import FLAT, Layout
from roamcast.middleware.model.view import View


class Topology:
    """The clusters as seen from the station `own`. Those that share one with it are *near*, the others *far*."""

    def __init__(self, own: int, layout: Layout, view: View) -> None:
        self.parted = layout.parted(view.living)
        """True if two clusters have lost all their gateways, so that the configured layout is not used."""
        self.shape = shape = FLAT if self.parted else layout
        """The layout in effect."""
        self.mark = shape.mark(view.members)
        """The digest of layout and members. A gateway's minima count only if its digest is the same."""
        self.home = shape.of(own)[0]
        """The index of this station's first cluster."""
        self.is_gateway = shape.is_gateway(own)
        self.rows = shape.near(own, view.counted)
        """The rows of the acknowledgement matrices: this station, and the near ones whose removal is not final."""
        self.near = tuple(slot for slot in self.rows if slot != own and slot not in view.closed)
        """The near peers that have not been removed."""
        self.gateways = tuple(slot for slot in self.rows if slot != own and shape.is_gateway(slot))
        """The other stations in `rows` that are gateways."""
        self._living = frozenset(view.living)
        self.far = {
            slot: self.group(self.home, shape.of(slot)[0])
            for slot in view.living
            if slot != own and slot not in self.rows
        }
        """For each far peer, the ranked gateways that forward this station's entries to it."""
        self.inbound_gateways = {slot: self.group(shape.of(slot)[0], self.home) for slot in self.far}
        """For each far peer, the ranked gateways that forward its entries to this station."""

    def group(self, one: int, other: int) -> tuple[int, ...]:
        """Return the ranked gateways between two clusters, without removed ones."""
        return tuple(slot for slot in self.shape.group(one, other) if slot in self._living)

    def forwarders_of(self, origin: int) -> tuple[int, ...]:
        """Return the ranked gateways that forward the stream `origin` to this station; none if the origin is near."""
        if origin in self.rows:
            return ()
        return self.group(self.shape.of(origin)[0], self.home)

    def may_forward(self, station: int, origin: int) -> bool:
        """Return whether `station` may forward entries of `origin` to this station without a request."""
        return bool(self.shape.clusters) and station in self.forwarders_of(origin)
