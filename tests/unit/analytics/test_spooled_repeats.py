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


@pytest.mark.long("1")
@pytest.mark.parametrize("again", [1, 0])
def test_a_reported_repeat_hides_none_of_the_next_day(again: int) -> None:
    world = RestatingWorld((A, B))
    messages = [world.send(B), world.send(B)]
    world.replicate()
    for host in (A, B):
        world.ack(host)
    for epoch, message in ((2, messages[1]), (3, messages[again])):
        world.next_day()
        world.attach(A, 2)
        world.change(2, "session", {"host": A, "e": epoch}, at=-2, spool=list(message), base=list(world.vector[2]))
    world.next_day()
    assert [night.report.verdict for night in world.nights()] == ["clean", "violated", "violated", "clean"]
