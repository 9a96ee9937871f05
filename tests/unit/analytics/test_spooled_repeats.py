"""A spool that replays a message which an earlier night has settled."""

from __future__ import annotations

import pytest

from tests.unit.analytics.audit_world import A, B
from tests.unit.analytics.night_series import found
from tests.unit.analytics.restating_world import RestatingWorld, violations


@pytest.mark.parametrize(("readers", "expected"), [((A, B), ["base_too_low"]), ((B,), [])])
def test_a_spool_must_not_repeat_an_acknowledged_message(readers: tuple[int, ...], expected: list) -> None:
    world = RestatingWorld((A, B))
    message = world.send(B)
    world.replicate()
    for host in readers:
        world.ack(host)
    world.next_day()
    world.attach(A, 2)
    world.change(2, "session", {"host": A, "e": 2}, at=-2, spool=list(message), base=list(world.vector[2]))
    night = world.nights()[1]
    assert violations(night) == [(kind, "ann") for kind in expected]
    assert found(night) == [(kind, "ann", message) for kind in expected]
