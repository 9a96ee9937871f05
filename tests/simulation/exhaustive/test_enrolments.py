"""Stations enrol one name, each at any time. With `-s`, each test prints its number of states.

If an enroller crashes after its write, its record is in one of two cases:

- It was confirmed. Then every survivor ends with it, and the rival confirms the same record.
- It was not. The rival may then write too, once it has lost the link. The rival's record wins if its time is later, so
  the dead station's clock must not have led by more than the time between the two writes. The survivors agree anyway.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.lan_update.inquiries import Inquiries
from tests.simulation.exhaustive.group import Crash, Scope
from tests.simulation.exhaustive.properties import convergence, one_enrolment, safe_enrolment, termination
from tests.simulation.exhaustive.search import Search, Violation
from tests.simulation.exhaustive.station import Plan

PAIRS = ("ab", "ac", "bc")


def race(pair: str, *crashes: Crash, lead: int = 1) -> Scope:
    return Scope({id: Plan(enrols=True, rival=pair.replace(id, ""), lead=lead) for id in pair}, crashes)


def indirect_race(pair: str, *crashes: Crash, lead: int = 1) -> Scope:
    """Return a race in which the rivals stay linked, but hear of each other only from the third station."""
    return replace(race(pair, *crashes, lead=lead), stalled=(pair, pair[::-1]))


def winners(outcomes) -> set[str]:
    return {view.confirmed.node for views in outcomes for view in views if view.confirmed}


@pytest.mark.long
@pytest.mark.parametrize("pair", PAIRS)
def test_a_race_has_one_result_whichever_station_halts(pair: str) -> None:
    assert winners(Search(race(pair, Crash(halts="abc"))).run(one_enrolment)) == set(pair)


@pytest.mark.long
@pytest.mark.parametrize("priority", ["bca", "acb"])
def test_a_race_has_one_result_although_the_third_station_restarts(priority: str) -> None:
    """Without a priority, this scope has too many states. The indirect race has every order after the restart too."""
    scope = replace(race("ac", Crash(restarts="b")), priority=priority)
    assert winners(Search(scope).run(one_enrolment)) == {"a", "c"}


@pytest.mark.long
def test_a_race_has_one_result_with_several_frames_in_a_tick() -> None:
    assert winners(Search(replace(race("ac"), frames_max=2)).run(one_enrolment)) == {"a", "c"}


def test_a_race_has_one_result() -> None:
    assert winners(Search(race("ac")).run(one_enrolment)) == {"a", "c"}


@pytest.mark.long
@pytest.mark.parametrize(("pair", "restarts"), [("ac", "b"), ("ab", "abc")])
def test_an_indirect_race_is_safe_although_a_station_crashes(pair: str, restarts: str) -> None:
    scope = indirect_race(pair, Crash(halts="abc", restarts=restarts))
    assert winners(Search(scope).run(safe_enrolment)) == set(pair)


@pytest.mark.parametrize(("enroller", "slow"), ["ab", "ac", "ba", "bc", "ca", "cb"])
def test_an_uncontested_enrolment_ends_although_a_peer_handles_nothing(enroller: str, slow: str) -> None:
    scope = Scope({enroller: Plan(enrols=True)}, stalled=tuple(id + slow for id in "abc"))
    (views,) = Search(scope).run(termination)
    assert winners([views]) == {enroller}
    assert [view.record is None for view in views] == [id == slow for id in "abc"]


def test_the_unconfirmed_record_of_a_dead_rival_can_win_if_its_clock_was_ahead() -> None:
    """This is a limit of inquiries, which leave out a rival without a link."""
    with pytest.raises(Violation, match="a confirmed record loses"):
        Search(indirect_race("ac", Crash(halts="ac"), lead=-1)).run(safe_enrolment)


@pytest.mark.long
def test_the_survivors_agree_although_the_clock_of_a_dead_rival_was_ahead() -> None:
    assert winners(Search(race("ac", Crash(halts="ac"), lead=-1)).run(convergence)) == {"a", "c"}


@pytest.mark.parametrize(
    ("ignored", "scope"),
    [("rivals", indirect_race("ac")), ("unheard", indirect_race("ac", Crash(restarts="b"))), ("ahead", race("ac"))],
)
def test_the_search_finds_two_writers_if_an_inquiry_ignores_peers(monkeypatch, ignored: str, scope: Scope) -> None:
    awaited = Inquiries.awaited
    monkeypatch.setattr(Inquiries, "awaited", lambda self, inquiry: awaited(self, replace(inquiry, **{ignored: set()})))
    with pytest.raises(Violation, match="two running stations write"):
        Search(scope).run(safe_enrolment)


def test_the_search_finds_a_lost_record_unless_the_loss_of_a_rival_repeats_the_question(monkeypatch) -> None:
    monkeypatch.setattr(Inquiries, "_left_out", lambda self: set())
    with pytest.raises(Violation, match="a confirmed record loses"):
        Search(indirect_race("ac", Crash(halts="ac"))).run(safe_enrolment)


@pytest.mark.long
def test_the_search_finds_a_stall_if_an_inquiry_waits_for_a_dead_rival(monkeypatch) -> None:
    monkeypatch.setattr(Inquiries, "_may_write", lambda self, id: True)
    with pytest.raises(Violation, match="an inquiry waits for ever"):
        Search(race("ac", Crash(halts="ac"))).run(one_enrolment)
