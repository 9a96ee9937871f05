"""A station driver that applies cluster layouts and checks the core's stability and routing after each tick."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from roamcast.middleware.fifo_broadcast.layout import FLAT, Layout
from roamcast.middleware.model.effects import Broadcast, Effect
from roamcast.middleware.model.station_frames import DataBatch
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.nodes.mixed_live import LiveStationNode


class ClusterStationNode(LiveStationNode):
    """The station node of all full-system scenarios. Its checks run only if `watched` is set."""

    others: Mapping[int, ClusterStationNode]

    def begin(self, others: Mapping[int, ClusterStationNode], layout: Layout, watched: bool) -> None:
        """Set up the node before its first start. `others` holds all stations by slot."""
        self.others = others
        self.watched = watched
        self.layout = layout
        self.version = 0
        self.claimed_stable: dict[int, int] = {}
        """By origin: the highest number that this station has ever claimed to be stable."""
        self.sends = dict.fromkeys(("forwarded", "by-standby", "directly"), 0)
        """Counts of first transmissions: forwarded entries, those from a standby, and sends that bypass a gateway."""
        self._checked: tuple[dict[int, int], dict[int, int]] = ({}, {})

    def relayout(self, version: int, layout: Layout) -> None:
        """Apply a cluster layout, unless a newer version has been applied."""
        if version > self.version:
            self.version = version
            self.layout = layout
            if self.up:
                self.put("set_layout", layout)

    def start_again(self, boot: int) -> None:
        """Restart after the crash that ended the given boot, unless the station has restarted already."""
        self._restart(boot)

    def _build(self) -> None:
        super()._build()
        if self.layout is not FLAT:
            self.put("set_layout", self.layout)
        self._checked = ({}, {})
        self._claims: list[int] = []
        self._stable: list[int] = []
        self._known_stable: list[int] = []

    def _run(self, inbox: list[tuple[str, tuple[Any, ...]]]) -> None:
        super()._run(inbox)
        if self.core is not None and self.core.joining_station is None and self.watched:
            self._watch()

    def _watch(self) -> None:
        """Check that every entry that the core considers stable, or known to be stable, is so at this instant."""
        assert self.core is not None
        fifo = self.core.station.fifo
        claims = fifo.stable_claims.claims[self.slot]  # above `stable` if a station joined in the same tick
        if claims != self._claims:
            self._claims = list(claims)
            self.claimed_stable |= {j: max(self.claimed_stable.get(j, 0), claims[j]) for j in fifo.origins}
        if fifo.stable != self._stable:
            self._stable = list(fifo.stable)
            self._check("stable", self._checked[0], fifo.stable, lambda node, j: node.stored(j))
        if fifo.known_stable != self._known_stable:
            self._known_stable = list(fifo.known_stable)
            self._check(
                "known stable", self._checked[1], fifo.known_stable, lambda node, j: node.claimed_stable.get(j, 0)
            )

    def stored(self, origin: int) -> int:
        """Return the highest number of the stream `origin` that is durable here."""
        stream = self.disk.state.streams.get(origin)
        return 0 if stream is None else max(stream.stored, stream.floor)

    def _check(
        self, what: str, checked: dict[int, int], level: list[int], has: Callable[[ClusterStationNode, int], int]
    ) -> None:
        assert self.core is not None
        station = self.core.station
        for j in station.fifo.origins:
            value = level[j]
            if value > max(checked.get(j, 0), station.table.origins[j].settled):
                for slot in station.view.living:
                    if slot == self.slot or slot not in self.others or self._needs_nothing(slot, j, value):
                        continue
                    if (there := has(self.others[slot], j)) < value:
                        claim = f"station {self.slot} considers ({j}, {value}) {what}"
                        raise Violation(f"not {what}", [claim, f"station {slot} has only {there}"])
            checked[j] = value

    def _needs_nothing(self, slot: int, origin: int, n: int) -> bool:
        """Return whether `slot` is still receiving its snapshot and the entry was settled without it."""
        state = self.others[slot].disk.state
        dropped = (node.disk.state.streams.get(origin) for node in self.others.values())
        return bool(state.view and state.view.sponsor) and n <= max(stream.settled for stream in dropped if stream)

    def _perform(self, effect: Effect) -> None:
        if self.watched and isinstance(effect, Broadcast) and isinstance(effect.frame, DataBatch):
            self._check_first_send(effect.frame, effect.to)
        super()._perform(effect)

    def _check_first_send(self, batch: DataBatch, to: tuple[int, ...] | None) -> None:
        """Check that entries go directly to another cluster only if no gateway to it is reachable and usable."""
        assert self.core is not None
        fifo = self.core.station.fifo
        if batch.origin != self.slot:
            self.sends["forwarded"] += 1
            self.sends["by-standby"] += self.slot in fifo.layout.standbys
        layout = fifo.layout
        living = fifo.view_exchange.view.living
        now = self.core.station.now
        down_after = fifo.settings.down_after
        if layout.parted(living):
            return
        for slot in fifo.peers if to is None else to:
            if slot in layout.near(self.slot, living):
                continue
            self.sends["directly"] += 1
            shared = layout.group(layout.of(self.slot)[0], layout.of(slot)[0])
            aside = [peer for peer, (_, report) in fifo.reports.items() if report.is_aside]
            aside += fifo.view_exchange.view.joining - fifo.reports.keys()
            for gateway in (i for i in shared if i in living and i not in aside):
                if self._is_reported_down(gateway, slot) or gateway in fifo.disconnected:
                    break
                if now - fifo.last_heard.get(gateway, now - down_after) < down_after:
                    claim = f"station {self.slot} sends entries of {batch.origin} to {slot} in another cluster"
                    raise Violation("direct send", [claim, f"the gateway {gateway} is reachable"])

    def _is_reported_down(self, gateway: int, far: int) -> bool:
        """Return whether reports show that the gateway cannot reach one of the two stations, or `far` the gateway."""
        assert self.core is not None
        fifo = self.core.station.fifo
        since, deaf = fifo.deaf.get(far, (0, ()))
        fresh = self.core.station.now - since < fifo.settings.down_after
        return bool({self.slot, far} & set(fifo.down.get(gateway, ()))) or (fresh and gateway in deaf)
