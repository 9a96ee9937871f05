"""The part of a retirement that makes sure that the remaining stations have this station's whole configuration.

Once a station has written that it is retired, its peers accept nothing more from it. So it first offers them all its
entries. When they have confirmed those, it refuses further changes, and repeats the offer if it has made any meanwhile.
The core neither begins nor ends its handover while an offer is open.
"""

from __future__ import annotations

from collections.abc import Iterator

from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.errors import NotNow
from roamcast.mss_station.runtime.engine import Engine


class ConfigHandover:
    """The service that delays a retirement. It is idle at a station that is not retiring."""

    def __init__(self, *, registry: ConfigRegistry, engine: Engine) -> None:
        self._registry = registry
        self._engine = engine
        self._offer: int | None = None
        """The ticket of the last offer."""
        self._offered: object = None
        """This station's number of writes, and its peers, at the last offer. If either has changed, the offer is
        repeated. A peer that has been removed may have left entries that only this station has."""
        self._is_closed = False
        """Whether the peers have confirmed an offer, so that this station refuses further changes."""
        engine.on_first_tick(self._start)
        engine.before_timers(self._advance)

    def check_open(self) -> None:
        """Raise NotNow if a change would delay the end of the retirement."""
        if self._is_closed:
            raise NotNow("this station is being retired, and takes no more changes; make the change at another one")

    def _start(self) -> None:
        self._offer, self._is_closed = None, False

    def _advance(self) -> None:
        core, replicator = self._engine.core, self._engine.replicator
        if not core.view.retiring:
            return
        self._engine.open_tick()
        present = (replicator.confirmations.writes, self._registry.stations())
        is_confirmed = self._offer is not None and not replicator.catch_up.lacking(self._offer)
        self._is_closed |= is_confirmed
        if self._offer is None or (is_confirmed and present != self._offered):
            self._offer, self._offered = replicator.catch_up.offer(), present
        core.set_configuration_obstacles(tuple(self._obstacles(self._offer)))

    def _obstacles(self, offer: int) -> Iterator[str]:
        catch_up, total = self._engine.replicator.catch_up, len(self._engine.replicator.entries)
        lacking = catch_up.lacking(offer)
        for peer in self._registry.stations():
            report = catch_up.report_of(peer.id)
            if peer.id in lacking:
                text = f"{peer.id} has not confirmed that it has this station's configuration"
                if not self._engine.peers.links.is_linked(peer.slot):
                    text += ", and is not linked; start it, or declare it lost"
                elif report is not None and 0 < report.entries < total:
                    text += f": it has {report.entries} of {total} entries"
                yield text
            elif peer.slot == self._engine.core.view.retiring and report is not None and report.incomplete:
                sources = ", ".join(sorted(report.incomplete - {peer.id})) or "the group"
                yield f"the successor {peer.id} is still catching up with the configuration of {sources}"
