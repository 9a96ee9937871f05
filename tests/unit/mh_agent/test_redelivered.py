"""`redelivered` across restarts, crashes and losses of power, against a scripted station."""

from __future__ import annotations

import pytest

from roamcast.mh_agent import AgentSettings, Discontinuity, StateLost, clock
from roamcast.mh_agent.state.file import MAGIC
from roamcast.middleware.model.host_frames import (
    JOINED_AT,
    Grant,
    Hello,
    Msg,
    Ping,
    Pong,
)
from roamcast.middleware.model.rows import Item, Kind
from roamcast.middleware.model.settings import SECOND
from tests.support.waiting import until
from tests.unit.mh_agent.stores import RepairableStore
from tests.unit.mh_agent.sync_faults import failing_sync


@pytest.fixture(autouse=True)
def known_boot(monkeypatch):
    monkeypatch.setattr(clock, "boot_id", lambda: "first")


@pytest.fixture
def crash(credential):
    """Return a function that closes an agent, and leaves its state as if it had been killed."""

    def kill(agent):
        state = credential.with_suffix(".state")
        with agent._driver.lock:
            content = state.read_bytes()
            agent.close(0)
        assert content.startswith(MAGIC)
        state.write_bytes(content)

    return kill


def flags(agent, count):
    return [agent.receive(10).redelivered for _ in range(count)]


def test_after_a_close_exactly_the_unacknowledged_events_are_redelivered(make_agent, station):
    agent = make_agent(acknowledge="manual")
    station.welcome(gap=True)
    station.deliver(0, b"1", b"2", b"3")
    assert flags(agent, 3) == [False] * 3
    agent.close(0)

    agent = make_agent(acknowledge="manual")
    gap = agent.receive(10)
    assert isinstance(gap, Discontinuity) and gap.redelivered
    station.welcome()
    station.deliver(0, b"1", b"2", b"3", b"4")
    assert flags(agent, 4) == [True, True, False, False]


def test_after_a_crash_the_events_that_had_arrived_are_redelivered(make_agent, station, crash):
    agent = make_agent(acknowledge="manual")
    station.welcome()
    station.deliver(0, b"1", b"2")
    assert flags(agent, 1) == [False]
    station.deliver(2, b"3")
    assert flags(agent, 2) == [False, False]
    crash(agent)
    for expected in ([True, True, True, False], [True] * 4):
        agent = make_agent(acknowledge="manual")
        station.welcome()
        station.deliver(0, b"1", b"2", b"3", b"4")
        assert flags(agent, 4) == expected
        crash(agent)


def test_after_a_loss_of_power_all_is_in_doubt_until_the_agent_has_caught_up(make_agent, station):
    store = RepairableStore()
    agent = make_agent(state=store, acknowledge="manual")
    station.welcome()
    for position in range(2):
        station.deliver(position, b"")
        assert flags(agent, 1) == [False]
    survivor = RepairableStore()
    survivor.durable = store.durable
    assert survivor.image().given.marks == ((2, 1),), "the second mark was not synced"
    agent.close(0)

    agent = make_agent(state=survivor, acknowledge="manual")
    station.welcome()
    station.expect(Ping)
    station.deliver(0, b"1", b"2")
    events = [agent.receive(10), agent.receive(10)]
    assert [event.redelivered for event in events] == [True, True]
    events[1].ack()
    station.send(Pong(2, end=2))
    station.expect(Ping)
    station.send(Pong(2, end=2))
    station.deliver(2, b"3")
    assert flags(agent, 1) == [False]


@pytest.mark.parametrize(("ending", "expected"), [("killed", True), ("suspended and killed", False)])
def test_a_reboot_raises_doubt_only_if_the_agent_was_attached(
    make_agent, station, crash, monkeypatch, ending, expected
):
    agent = make_agent(acknowledge="manual")
    station.welcome()
    station.deliver(0, b"1")
    assert flags(agent, 1) == [False]
    if ending != "killed":
        agent.suspend()
    crash(agent)
    monkeypatch.setattr(clock, "boot_id", lambda: "second")
    agent = make_agent()
    station.welcome(grant=Grant((0,), (0, 0, 2), 0))
    station.deliver(0, b"1", b"2")
    assert flags(agent, 2) == [True, expected]


def test_another_station_may_know_a_message_under_another_id(make_agent, station, crash):
    stations = (station.listed("north", 1), station.listed("south", 3))
    agent = make_agent(acknowledge="manual")
    station.welcome(at=-1, stations=stations, grant=Grant((0,), (0,), 1))
    station.send(Msg(-1, 1, ((1, Item(2, 1, "bob", 7, 1, Kind.MAIL, b"resent")),)))
    assert flags(agent, 1) == [False]
    crash(agent)

    agent = make_agent()
    station.expect(Hello)
    agent.move("south")
    station.welcome(at=-1, grant=Grant((0,), (0, 0, 1, 1), 1))
    station.send(Msg(-1, 2, tuple((n, Item(3, n, "bob", 7, n, Kind.MAIL, b"")) for n in (1, 2))))
    assert flags(agent, 2) == [True, False]


def test_the_backlog_of_a_lost_state_is_redelivered(make_agent, station):
    agent = make_agent()
    station.welcome(at=JOINED_AT, grant=Grant((0,), (0, 0, 1), 0))
    station.send(Msg(JOINED_AT, 0, ()))
    station.deliver(0, b"1", b"2")
    assert isinstance(agent.receive(10), StateLost)
    assert flags(agent, 2) == [True, False]


def test_without_a_token_a_second_ping_finds_an_end_that_the_stream_does_not_reach(make_agent, station):
    agent = make_agent(settings=AgentSettings(ping_active=600 * SECOND))
    station.welcome(at=JOINED_AT, grant=None)
    station.expect(Ping)
    station.send(Msg(JOINED_AT, 0, ()))
    station.deliver(0, b"1")
    station.send(Pong(1, end=5))  # the entries after position 1 turn out to be for other hosts
    station.expect(Ping)
    station.send(Pong(1, end=1))
    station.deliver(1, b"2")
    until(lambda: agent.status["in_hand"] == 2, "both have arrived")
    assert isinstance(agent.receive(10), StateLost)
    assert flags(agent, 2) == [True, False]


def test_the_end_of_all_subscriptions_is_marked_when_another_session_repeats_it(make_agent, station):
    agent = make_agent(acknowledge="manual")
    station.welcome(ended=((0, 0, ""),))
    assert agent.receive(10).state == "ended"
    agent.suspend()
    agent.resume()
    station.welcome(ended=((0, 0, ""),))
    again = agent.receive(10)
    assert (again.topic, again.state, again.redelivered) == ("", "ended", True)


def test_a_retained_message_is_redelivered_with_its_subscription(make_agent, station):
    for expected in (False, True):
        agent = make_agent(acknowledge="manual")
        if not expected:
            agent.subscribe("weather")
        hello = station.welcome()
        sub = Item(1, 9, "ada", hello.incarnation & 0xFFFFFFFF, 1, Kind.SUB, b"", "weather", 2)
        station.send(Msg(0, 1, ((1, sub), (1, Item(1, 3, "bob", 7, 1, Kind.RETAINED, b"sun", "weather", 1)))))
        assert flags(agent, 2) == [expected] * 2
        agent.close(0)


@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")
def test_the_event_of_a_failed_reader_and_a_parked_one_are_redelivered(make_agent, station):
    agent = make_agent(acknowledge="manual")
    station.welcome()
    station.deliver(0, b"1", b"2")
    with pytest.raises(ValueError), agent.reader():
        raise ValueError(agent.receive(10))
    again = agent.receive(10)
    assert (again.body, again.redelivered) == (b"1", True)
    agent.receive(10).ack()
    assert agent.status["parked"] == 1
    agent.close(0)
    assert flags(make_agent(), 1) == [True]


def test_no_event_is_given_before_its_mark_is_saved(make_agent, station, saved_state, monkeypatch):
    monkeypatch.setattr("roamcast.mh_agent.driver.REPAIR_INTERVAL", 20_000)
    agent = make_agent()
    station.welcome()
    station.deliver(0, b"1")
    until(lambda: agent.status["in_hand"], "the message has arrived")
    with failing_sync():
        assert agent.receive(0) is None and agent.receive(0) is None
    event = agent.receive(10)
    assert (event.body, event.redelivered, saved_state().given.marks) == (b"1", False, ((2, 1),))


def test_the_doubt_lasts_until_the_position_that_the_station_names(make_agent, station):
    agent = make_agent()
    station.welcome(at=JOINED_AT, grant=None)
    for _ in range(2):  # the station pauses, for example to fetch a body
        station.expect(Ping)
        station.send(Pong(JOINED_AT, end=1))
    station.send(Msg(JOINED_AT, 0, ()))
    station.deliver(0, b"1")
    station.deliver(1, b"2")
    assert isinstance(agent.receive(10), StateLost)
    assert flags(agent, 2) == [True, False]
