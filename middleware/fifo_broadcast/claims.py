"""Acknowledgement matrices with incrementally maintained column minima (AL and PAL in Takamura et al., section 2)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence


class ClaimMatrix:
    """One acknowledgement vector per station, and the minimum of each stream over all stations.

    Acknowledgements never decrease, so they are merged by maximum.

    Args:
        members: the stations, one per row.
        start: the initial vector of every station.
    """

    __slots__ = ("_at_minimum", "claims", "minima")

    def __init__(self, members: Iterable[int], start: Sequence[int]) -> None:
        self.claims = {i: list(start) for i in members}
        """`claims[i][k]` is the number up to which station i has acknowledged stream k."""
        self.minima = list(start)
        """The minimum of each column."""
        self._at_minimum = [len(self.claims)] * len(start)
        """The number of rows at each minimum. A column is rescanned only when this reaches zero."""

    def merge(self, station: int, stream: int, value: int) -> bool:
        """Record that `station` has acknowledged `stream` up to `value`. Return whether the column minimum rose."""
        row = self.claims[station]
        old = row[stream]
        if value <= old:
            return False
        row[stream] = value
        if len(self.claims) == 1:
            self.minima[stream] = value
            return True
        if old > self.minima[stream]:
            return False
        self._at_minimum[stream] -= 1
        if self._at_minimum[stream]:
            return False
        self._rescan(stream)
        return True

    def _rescan(self, stream: int) -> None:
        column = [row[stream] for row in self.claims.values()]
        self.minima[stream] = min(column, default=0)
        self._at_minimum[stream] = column.count(self.minima[stream])

    def reshape(self, members: Iterable[int], width: int, start: Mapping[int, Sequence[int]]) -> None:
        """Change the set of stations, or widen the matrix to `width` streams.

        Existing rows keep their values. A new row starts with its vector in `start`, or with zeros.
        """
        rows = {i: self.claims.get(i) or list(start.get(i, ())) for i in members}
        self.claims = {i: row + [0] * (width - len(row)) for i, row in rows.items()}
        self.minima = [0] * width
        self._at_minimum = [0] * width
        for stream in range(width):
            self._rescan(stream)


class Level:
    """One kind of acknowledgement across the whole group: the vectors of near stations, and the gateways' minima.

    Near stations, this one included, share a cluster with this station. Any two clusters share a gateway, so every
    other station is covered by the minima of a near gateway. Without clusters, all stations are near.

    Attributes:
        minima: the minimum of each stream over the whole group.
    """

    __slots__ = ("_beyond", "_near", "is_gateway", "minima")

    def __init__(self, near: Iterable[int], gateways: Iterable[int], start: Sequence[int], is_gateway: bool) -> None:
        self._near = ClaimMatrix(near, start)
        self._beyond = ClaimMatrix(gateways, start)
        self.is_gateway = is_gateway
        """True if this station is a gateway, which must report whenever `seen` rises."""
        self._combine()

    @property
    def claims(self) -> dict[int, list[int]]:
        """The vector of each near station, by slot."""
        return self._near.claims

    @property
    def seen(self) -> list[int]:
        """The minimum of each stream over the near stations."""
        return self._near.minima

    @property
    def beyond(self) -> dict[int, list[int]]:
        """The minima that each near gateway has reported for its clusters."""
        return self._beyond.claims

    def _combine(self) -> None:
        near = self._near.minima
        beyond = self._beyond.minima
        self.minima = list(map(min, near, beyond, strict=False)) if self._beyond.claims else near

    def merge(self, station: int, stream: int, value: int) -> bool:
        """Merge a station's own acknowledgement. Return whether that changes what this station reports."""
        return self._near.merge(station, stream, value) and (self._update_minimum(stream) or self.is_gateway)

    def merge_beyond(self, gateway: int, stream: int, value: int) -> bool:
        """Merge a gateway's minimum. Return whether the minimum over the whole group rose."""
        return self._beyond.merge(gateway, stream, value) and self._update_minimum(stream)

    def _update_minimum(self, stream: int) -> bool:
        if not self._beyond.claims:
            return True
        value = min(self._near.minima[stream], self._beyond.minima[stream])
        rose = value > self.minima[stream]
        self.minima[stream] = value
        return rose

    def reshape(
        self,
        near: Sequence[int],
        gateways: Sequence[int],
        width: int,
        start: Mapping[int, Sequence[int]],
        beyond: Mapping[int, Sequence[int]],
        reset_gateways: bool,
    ) -> None:
        """Change the stations and gateways, or widen the matrices to `width` streams.

        A new row starts with its vector in `start` or `beyond`, or with zeros. `reset_gateways` discards the gateways'
        earlier reports, whose meaning has changed.
        """
        self._near.reshape(near, width, start)
        if reset_gateways:
            self._beyond.claims.clear()
        self._beyond.reshape(gateways, width, beyond)
        self._combine()
