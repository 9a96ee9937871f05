"""The steps of a restatement."""

from __future__ import annotations

from roamcast.middleware.model.delivery_log import RESTATED, RESTATED_HOST, RESTATING
from roamcast.middleware.model.host_state import HostState, Sub
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.model.writes import DurableState
from roamcast.middleware.simulator.engine.items import decode_item, encode_item
from roamcast.middleware.state.restatement import Restatement
from roamcast.middleware.station.core import StationCore
from tests.tiers import sample_size
from tests.unit.calls import counting_calls


def fleet(size: int, topics: int = 1) -> StationCore:
    subs = {topic: Sub(1, topic, topic) for topic in range(1, topics + 1)}
    image = DurableState(host_states={host: HostState(host, subs=subs) for host in range(1, size + 1)})
    return StationCore(
        slot=1, founders=(1,), settings=Settings(), image=image, encode_item=encode_item, decode_item=decode_item
    )


def test_the_work_of_a_step_does_not_grow_with_the_hosts() -> None:
    def most_work(size: int) -> int:
        station, restatement = fleet(size).station, Restatement()
        work, hosts = [], []
        while not restatement.is_complete:
            with counting_calls() as calls:
                events = restatement.step(station, 64)
            work.append(calls.count)
            hosts += [event.values[0] for event in events if event.event == RESTATED_HOST]
        assert hosts == list(range(1, size + 1))
        return max(work)

    assert most_work(sample_size(full=2_000, long=100_000, soak=100_000)) == most_work(100)


def test_a_host_with_many_subscriptions_has_a_step_to_itself() -> None:
    station, restatement = fleet(3, topics=100).station, Restatement()
    assert [len(restatement.step(station, 64)) for _ in range(4)] == [102, 101, 101, 1]


def test_a_restatement_ends_although_hosts_are_enrolled_and_the_core_is_reloaded() -> None:
    restatement = Restatement()
    events = [event for size in range(2, 5) for event in restatement.step(fleet(size, topics=0).station, 1)]
    assert [event.event for event in events] == [RESTATING, RESTATED_HOST, RESTATED_HOST, RESTATED]
