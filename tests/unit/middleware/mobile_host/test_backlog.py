"""When a drain asks for the end of the backlog, and when that PING also confirms its acknowledgements."""

import pytest

from roamcast.middleware.mobile_host.backlog import BacklogMark
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import ConnectionEvent
from roamcast.middleware.model.host_frames import Ping, Pong
from roamcast.middleware.model.settings import MS, SECOND
from tests.unit.middleware.mobile_host.connection_steps import dial
from tests.unit.middleware.mobile_host.rig import item


def probed(rig, after=0):
    rig.tick(AgentCore.probe, after=after)
    return [ping.cursor for ping in rig.sent(Ping)]


def acknowledge(rig, n):
    rig.msg(n - 1, n, (n, item(1, n)))
    rig.tick(lambda core: core.ack(core.take().token))


def is_confirmed(rig):
    return BacklogMark.confirming(rig.core.session).update()


def test_the_first_ping_waits_until_the_messages_of_welcome_are_acknowledged(rig):
    rig.attach(sent=2)
    assert probed(rig) == []
    acknowledge(rig, 1)
    assert probed(rig) == []
    acknowledge(rig, 2)
    assert probed(rig) == [2]


def test_the_first_ping_waits_for_a_second_at_most(rig):
    rig.attach(sent=2)
    assert probed(rig, after=SECOND - 1) == []
    assert probed(rig, after=1) == [0]


def test_only_a_pong_ends_the_backlog(rig):
    rig.attach(sent=1)
    mark = BacklogMark(rig.core.session)
    acknowledge(rig, 1)
    assert not mark.update()
    probed(rig)
    rig.receive(Pong(1, end=2))
    assert mark.update() and not mark.is_acknowledged


def test_an_answered_ping_confirms_only_what_it_has_reported(rig):
    rig.attach()
    acknowledge(rig, 1)
    probed(rig)
    assert not is_confirmed(rig)
    rig.receive(Pong(1, end=1))
    assert is_confirmed(rig)
    acknowledge(rig, 2)
    assert not is_confirmed(rig)
    rig.tick(after=SECOND)  # an ACK leaves, which has no answer
    assert not rig.core.session.inbox.unreported and not is_confirmed(rig)


def test_a_ping_of_an_earlier_session_confirms_nothing(rig):
    rig.attach()
    probed(rig)
    rig.receive(Pong(0, end=0))
    rig.reattach()
    assert not is_confirmed(rig)


@pytest.mark.parametrize("round_trips", [3, 5])
def test_the_first_estimate_of_the_round_trip_follows_the_kind_of_handshake(rig, round_trips):
    event = ConnectionEvent(dial(rig, AgentCore.start).connection, "established", round_trips=round_trips)
    rig.tick(lambda core: core.connection_changed(event), after=round_trips * 100 * MS)
    assert rig.core.session.liveness.delay.shortest_round_trip == 100 * MS
