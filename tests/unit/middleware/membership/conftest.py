"""A test network in which stations join, retire and are lost."""

from __future__ import annotations

from typing import Any

import pytest

from roamcast.middleware.model import effects as fx
from roamcast.middleware.model.host_frames import Ask, Seen, Welcome
from roamcast.middleware.model.settings import AUTO_COPIES, SECOND
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import DurableState

with_one_copy = pytest.mark.parametrize("copies", [1], ids=["one copy"])


class Membership:
    """A mixin for `Net` that handles membership effects and performs operators' commands."""

    def __init__(self, *slots: int, **options: Any) -> None:
        self.groups: list[tuple[int, fx.GroupEffect]] = []
        """(slot, effect) of all membership effects so far."""
        super().__init__(*slots, **options)

    def _perform(self, slot: int, effect: fx.Effect) -> None:
        if not isinstance(effect, fx.GroupEffect):
            super()._perform(slot, effect)
            return
        self.groups.append((slot, effect))
        if isinstance(effect, fx.Renew):
            self.start(slot)
        elif isinstance(effect, fx.Halt):
            self.crash(slot)

    def group_effects(self, kind: type) -> list[tuple[int, Any]]:
        """Return (slot, effect) of the membership effects of this type."""
        return [(slot, effect) for slot, effect in self.groups if isinstance(effect, kind)]

    def view(self, slot: int) -> View:
        """Return the view that a station has stored."""
        return self.disks[slot].view

    # ---- stations ----

    def join(self, sponsor: int, slot: int) -> None:
        """Add the station `slot` at its sponsor, and start it for the first time."""
        self.tick(sponsor, lambda core: core.add_station(slot))
        self.slots = (*self.slots, slot)
        self.skews[slot] = 0
        members = tuple(sorted((sponsor, slot)))
        self.disks[slot] = DurableState(view=View(members, serving=False, sponsor=sponsor))
        self.start(slot)

    def renewed(self, slot: int) -> None:
        """Check that the joining station has completed its snapshot and has been rebuilt."""
        assert [other for other, _ in self.group_effects(fx.Renew)] == [slot]

    def hand_over(self, slot: int, successor: int) -> None:
        """Retire a station and wait until it has handed everything over."""
        self.tick(slot, lambda core: core.retire(successor))
        self.run(10 * SECOND)
        assert [(other, effect.successor) for other, effect in self.group_effects(fx.HandedOver)] == [(slot, successor)]

    def end(self, slot: int, successor: int) -> None:
        """Close the retired station at all other stations."""
        for other in [other for other in self.cores if other != slot]:
            self.tick(other, lambda core: core.close_station(slot, successor))
        self.run(10 * SECOND)

    def lose_station(self, slot: int) -> None:
        """Crash a station and declare it lost at all other stations."""
        self.crash(slot)
        for other in list(self.cores):
            self.tick(other, lambda core: core.close_station(slot, 0))
        self.deliver()
        self.run(2 * SECOND)

    # ---- hosts of a lost station ----

    @staticmethod
    def seen(host: Any, stands: tuple = (), highest_sent: int = 0, stored: tuple[int, ...] = ()) -> Seen:
        """Return the host's SEEN. `stands` is the vector that stations have reported to the host."""
        highest: dict[int, int] = dict(stands)
        for (slot, n), acked in host.acknowledged.items():
            if acked:
                highest[slot] = max(n, highest.get(slot, 0))
        return Seen(
            host.epoch, tuple(sorted(highest.items())), max(stored, default=0), highest_sent or host.own, tuple(stored)
        )

    def admit(self, host: Any, slot: int, **fields: Any) -> Welcome:
        """Attach the host of a lost station, and answer ASK with `seen(host, **fields)` if it has no token."""
        has_token = host.token is not None
        host.hello(slot)
        self.deliver()
        assert bool(host.frames(Ask)) is not has_token
        if not has_token:
            host.transmit(self.seen(host, **fields))
            self.deliver()
        return host.last_frame(Welcome)


@pytest.fixture
def make_net(make_net: type) -> Any:
    return type("GroupNet", (Membership, make_net), {})


@pytest.fixture
def copies() -> int:
    """The setting for `three`. Tests that need an entry which only one station has use `with_one_copy`."""
    return AUTO_COPIES


@pytest.fixture
def three(make_net: Any, copies: int, tokenless: str) -> Any:
    """Three stations; host a at the first, w and its messages at the second."""
    net = make_net(1, 2, 3, copies=copies, tokenless=tokenless)
    a, w = net.enrol("a"), net.enrol("w", home=2)
    a.arrive(1)
    w.arrive(2)
    net.run(12 * SECOND)
    return net, a, w
