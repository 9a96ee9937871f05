"""One short run of `dev.py soak --real --small`, and its judge on doctored copies of that run's history."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace

import pytest

from examples.demo.history import Event
from roamcast.mss_station import Error
from roamcast.mss_station.testing import wait_for
from tests.soak.small.clocks import set_offset
from tests.soak.small.convergence import View
from tests.soak.small.group import Group
from tests.soak.small.run import judge, run
from tests.soak.small.scenario import Episode, Scenario

pytestmark = pytest.mark.long


SCENARIO = Scenario(
    seed=1,
    stations=3,
    copies="auto",
    episodes=(Episode("kill", ("slow", "crash")), Episode("restore", ("sleep",))),
    fault_s=(0.3, 1.0),
)


@pytest.fixture(scope="module")
def result(tmp_path_factory):
    return run(SCENARIO, tmp_path_factory.mktemp("soak"))


def test_a_small_group_survives_its_faults(result):
    assert result.failures == []
    assert len(result.losses) == len(result.lost_stations) == 1 and len(result.stations) == 3


def test_the_result_leads_to_all_delivery_logs_and_journals(result):
    for directory in (*result.stations.values(), *result.lost_stations.values()):
        assert list((directory / "logs").iterdir())
    assert len(list(result.journals.iterdir())) == 5


def last_from_ada(events):
    """Return the places at which a host received its last two messages from ada that have no topic."""
    return [i for i, e in enumerate(events) if e.kind == "delivered" and e.uid.startswith("ada.") and not e.topic][-2:]


def drop(events):
    del events[last_from_ada(events)[1]]


def repeat(events):
    events.append(events[last_from_ada(events)[1]])


def swap(events):
    first, second = last_from_ada(events)
    events[first], events[second] = events[second], events[first]


def drop_after_a_gap(events):
    place = last_from_ada(events)[1]
    events[place] = Event("gap", t=events[place].t)


def leave_pending(events):
    events.append(replace(next(event for event in events if event.kind == "receipt"), outcome="pending"))


@pytest.mark.parametrize(
    ("doctor", "count"),
    [
        (drop, "lost"),
        (repeat, "duplicated"),
        (swap, "out_of_order"),
        (drop_after_a_gap, "lost"),
        (leave_pending, "unexplained"),
    ],
)
def test_the_judge_fails_a_doctored_history(result, doctor, count):
    history = result.history()
    doctor(history.events["bob"])
    verdict, failures = judge(history, result.losses, result.view)
    assert failures and getattr(verdict, count)


def test_the_judge_fails_stations_that_have_forgotten_their_retained_messages(result):
    verdict, failures = judge(result.history(), result.losses, View())
    assert len(failures) == len(verdict.retained) > 0


@pytest.mark.full
def test_a_station_follows_a_step_of_its_peers_clock_and_its_correction(tmp_path):
    with closing(Group(tmp_path, replace(SCENARIO, stations=2, episodes=()))) as group:
        group.start()
        one, other = group.members
        set_offset(other.directory, 86_400)
        wait_for(lambda: abs(group.status_of(one)["links"][0]["skew_s"] or 0) > 80_000, "the peer to see the step")
        wait_for(lambda: "behind" in refusal(one), "changes to be refused")
        set_offset(other.directory, 0)
        wait_for(lambda: not refusal(one), "changes to be accepted again")


def refusal(station):
    try:
        station.admin.settings.set("logs-keep", "40d")
    except Error as error:
        return str(error)
    return ""
