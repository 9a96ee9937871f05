"""The audit forgets a host once all stations have, without a false alarm and without a false clean."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from roamcast.analytics.model.backlog import PackedTable
from roamcast.analytics.model.days import DAY
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.forgotten import ForgottenHosts
from roamcast.analytics.nightly.carried import STATE, CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.middleware.model.delivery_log import LEFT
from tests.tiers import sample_size
from tests.unit.analytics import audit_events
from tests.unit.analytics.audit_world import INCARNATION, NAMES, NOON, A, B, C
from tests.unit.analytics.auditing import audit
from tests.unit.analytics.night_series import found, nights, violations, without
from tests.unit.analytics.restating_world import RestatingWorld
from tests.unit.analytics.states import as_of_0_3


class ForgettingWorld(RestatingWorld):
    """A group whose stations restate a revoked host until they forget it."""

    def __init__(self, hosts: tuple[int, ...] = (A, B, C)) -> None:
        super().__init__(hosts)
        self.known_at: dict[int, tuple[int, ...]] = {}
        """The stations that still have each revoked host."""

    def revoke(self, host: int, known_at: tuple[int, ...] = ()) -> None:
        self.known_at[host] = known_at
        for station in self.logs:
            self.log_left(host, station=station)

    def _restate(self, station: int, host: int, position: int) -> None:
        if host not in self.known_at:
            super()._restate(station, host, position)
        elif station in self.known_at[host]:
            self.log_restated_host(host, station=station, position=position, epoch=1, home=1, what=LEFT)

    def visit(self, host: int, known_at: tuple[int, ...] = ()) -> None:
        """Let a host subscribe, send and receive. It is revoked while a message waits for it, and the day ends."""
        self.subscribe(host)
        self.send(host)
        self.traffic(A, B, host)
        self.traffic(A, B)
        self.revoke(host, known_at)
        self.next_day()

    def uploaded(self) -> list[Segment]:
        return self.days(self.now // DAY - NOON // DAY + 1)


def after_visit(known_at: tuple[int, ...] = ()) -> ForgettingWorld:
    """Return a world on its second day. Cid was revoked on the first."""
    world = ForgettingWorld()
    world.visit(C, known_at)
    return world


def rows_of(state: CarriedState) -> dict[str, list[dict[str, object]]]:
    return {name: PackedTable(data).file.read().to_pylist() for name, data in state.files().items() if name != STATE}


def has_cid(state: CarriedState) -> bool:
    text = repr(rows_of(replace(state, forgotten=ForgottenHosts())))
    return "cid" in text or str(C) in text


def verdicts(made: list[Night]) -> set[str]:
    return {night.report.verdict for night in made}


@pytest.fixture(scope="module")
def forgetful() -> CarriedState:
    """The state after the second day of `after_visit`."""
    [night] = nights(after_visit().uploaded(), [1])
    assert not has_cid(night.state)
    return night.state


@given(st.sets(st.integers(1, 30)), st.sets(st.integers(1, 30)))
def test_the_ranges_hold_exactly_the_forgotten_numbers(first: set[int], second: set[int]) -> None:
    forgotten, both = ForgottenHosts().including(first).including(second), first | second
    assert {host for host in range(32) if host in forgotten} == both
    assert len(forgotten.ranges) == sum(host - 1 not in both for host in both)


@pytest.mark.long
def test_a_host_stays_until_the_last_station_has_restated_without_it() -> None:
    world = after_visit(known_at=(2,))
    world.known_at[C] = ()
    world.next_day(stations=[1])
    world.next_day(stations=[1])
    world.next_day()
    made = nights(world.uploaded(), range(1, 5))
    assert [has_cid(night.state) for night in made] == [True, True, True, False]
    assert verdicts(made) == {"clean"}


@pytest.mark.long
def test_a_night_that_waits_for_a_log_forgets_only_when_it_is_audited_again(forgetful: CarriedState) -> None:
    segments = after_visit().uploaded()
    first, waiting = nights(without(segments, (2, 2)), range(2))
    assert has_cid(waiting.state)
    [again] = nights(segments, [1], first.state)
    assert rows_of(again.state) == rows_of(forgetful)


def test_a_member_that_all_stations_omit_is_not_forgotten() -> None:
    world = ForgettingWorld()
    world.revoke(B)
    world.known_at[C] = ()
    world.next_day()
    [night] = nights(world.uploaded(), [1])
    assert violations(night) == {("restatement_differs", "cid", (0, 0))}
    assert night.state.forgotten.ranges == ((B, B),)


@pytest.mark.parametrize("is_lost", [True, pytest.param(False, marks=pytest.mark.long)])
def test_a_message_in_a_backlog_keeps_its_sender_and_is_checked(is_lost: bool) -> None:
    world = ForgettingWorld()
    message = world.send(C, to=B)
    world.replicate()
    world.revoke(C)
    world.next_day()
    world.next_day()
    if is_lost:
        world.skip(B, 2)
    world.ack(B)
    _, returned = nights(world.uploaded(), [1, 2])
    assert "cid" in returned.report.roster.names
    assert (("missing", "bob", message) in violations(returned)) == is_lost
    assert returned.report.verdict == ("violated" if is_lost else "clean")
    assert not has_cid(returned.state)


def test_a_journal_keeps_its_host_while_it_is_read() -> None:
    world = after_visit()
    for _ in range(2):
        world.next_day()
    header = {"writer": "journal", "id": "cid", "incarnation": INCARNATION[C], "seq": 1, "opened": NOON}
    made = nights([*world.uploaded(), audit_events.segment(world.journal[C], header, "unsigned")], [2, 3])
    assert [has_cid(night.state) for night in made] == [True, False]
    assert verdicts(made) == {"clean"}


@pytest.mark.long("deliveries")
@pytest.mark.parametrize("repeats", ["a send", "deliveries"])
def test_a_repetition_by_a_forgotten_host_is_not_clean(forgetful: CarriedState, repeats: str) -> None:
    world = after_visit()
    world.next_day()
    if repeats == "a send":
        world.number[C] -= 1
        world.send(C)
    else:
        world.acked[C] = 0
        world.attach(C, 1)
        world.ack(C)
    world.traffic(A, B)
    world.next_day()
    active, quiet = nights(world.uploaded(), [2, 3], forgetful)
    if repeats == "a send":
        assert (active.report.verdict, [kind for kind, _, _ in found(active)]) == ("undecided", ["forgotten_host"])
    else:  # the night has read the old logs again
        assert (active.report.verdict, {each[:2] for each in found(active)}) == ("violated", {("duplicate", "cid")})
    assert found(quiet) == []
    assert not has_cid(quiet.state)
    assert audit(world.uploaded()).verdict == "violated"


def test_a_forgotten_host_that_the_stations_restate_is_not_blamed_on_earlier_nights(forgetful: CarriedState) -> None:
    world = after_visit()
    del world.known_at[C]
    world.next_day()
    [night] = nights(world.uploaded(), [2], forgetful)
    assert found(night) == [("forgotten_host", "cid", (0, 0))]
    assert night.report.verdict == "undecided"


@pytest.mark.long
def test_a_lost_stations_late_segment_does_not_make_a_forgotten_host_a_member() -> None:
    world = ForgettingWorld((A, C))
    world.next_day()
    world.attach(C, 2)
    world.log_closed(2, station=1, cut=0)
    world.known_at[C] = ()
    world.log_left(C, station=1)
    for _ in range(4):
        world.next_day(stations=[1])
        world.send(A)
        world.ack(A)
    segments = without(world.uploaded(), (2, 3), (2, 4), (2, 5), (2, 6))
    state = nights(without(segments, (2, 2)), [2, 3])[-1].state
    assert not has_cid(state)
    reading, following = nights(segments, [4, 5], state)
    assert "cid" in reading.report.roster.names
    assert found(reading) + found(following) == []
    assert not has_cid(following.state)


def test_a_night_waits_for_a_stopped_station_whose_hosts_are_all_forgotten() -> None:
    world = ForgettingWorld()
    world.revoke(B)
    world.next_day()
    for _ in range(2):
        world.next_day(stations=[1])
    _, unordered = world.send(A)
    forgetting, _, waiting = nights(world.uploaded(), [1, 2, 3])
    assert B in forgetting.state.forgotten
    assert waiting.state.floor[1] == unordered


def test_an_old_state_loses_the_hosts_that_were_forgotten_before_it(forgetful: CarriedState) -> None:
    [keeping] = nights(after_visit(known_at=(1, 2)).uploaded(), [1])
    old = as_of_0_3(replace(keeping.state, heads=forgetful.heads))
    assert has_cid(old)
    world = after_visit()
    world.next_day()
    [night] = nights(world.uploaded(), [2], old)
    assert found(night) == []
    assert not has_cid(night.state)


@pytest.mark.long
def test_the_state_stays_flat_while_hosts_come_and_go_under_one_name(monkeypatch: pytest.MonkeyPatch) -> None:
    world, days = ForgettingWorld((A, B)), sample_size(full=4, long=20)
    for host in range(C, C + days):
        monkeypatch.setitem(NAMES, host, "cid")
        monkeypatch.setitem(INCARNATION, host, host)
        world.e[host], world.number[host], world.journal[host], world.subs[host] = 0, 0, [], {}
        world.enrol(host)
        world.replicate()
        world.attach(host, 1)
        world.visit(host)
    made = nights(world.uploaded(), range(days))
    assert verdicts(made) == {"clean"}
    sizes = [{name: len(rows) for name, rows in rows_of(night.state).items()} for night in made[1:]]
    assert sizes == sizes[:1] * len(sizes)
