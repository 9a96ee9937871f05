"""An agent drops presence that is older than what it has, even if the newer presence came on an earlier day."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.rows import PRESENCE
from tests.unit.analytics.audit_world import A, B
from tests.unit.analytics.night_series import nights, violations
from tests.unit.analytics.restating_world import RestatingWorld

LOST = {"claim_not_given", "missing"}


@pytest.mark.long
@pytest.mark.full("None-expected2-True")
@pytest.mark.parametrize("is_in_backlog", [False, True])
@pytest.mark.parametrize(("later_session", "expected"), [("seen", set()), ("unseen", LOST), (None, LOST)])
def test_a_journal_may_lack_presence_only_after_a_later_session(later_session, expected, is_in_backlog) -> None:
    world = RestatingWorld((A, B))
    world.subscribe(A, PRESENCE | B)
    if later_session == "unseen":  # its WELCOME is lost, so it causes no presence
        world.log_session(B, station=2, epoch=2, last_epoch=1, cursor=-1, base=world.received_vector(B))
    if later_session == "seen":
        world.attach(B, 1)
        world.announce_presence(B)
        world.replicate()
        world.ack(A)
    if not is_in_backlog:
        world.next_day()
    slot, n = offline = world.announce_presence(B, there=False)
    world.replicate()
    for station in (1, 2):
        world.change(station, "order", {"slot": slot, "n": n}, number=1)  # bob's first session
    if is_in_backlog:
        world.next_day()
    world.traffic(A, B)
    world.journal[A] = [row for row in world.journal[A] if (row[1], tuple(row[2][2:4])) != ("given", offline)]
    world.next_day()
    made = nights(world.days(3, journals=(A,)), range(3))
    assert {kind for night in made for kind, _, _ in violations(night)} == expected
