"""Stations that leave the group for good. Each run uses up a group."""

import pytest

from examples.support.commands import station_command
from roamcast.mh_agent import Discontinuity
from tests.conformance.scene import new_group, read_through, texts
from tests.support.waiting import TIMEOUT_S, until


@pytest.fixture
def group():
    with new_group(3) as group:
        yield group


def test_a_host_outlives_a_retired_and_a_lost_station(scene, group):
    peer, host = scene.peer("s3"), scene.host(acknowledge="manual")

    def retire(*arguments):
        station_command("stations", "retire", group.station("s3").directory, *arguments)

    peer.send(host.name, "down0")
    host.bodies_through("down0")
    group.cut(host.name, "s3")
    retire("s1", "--heir", "s2")
    assert host.attached(but="s1") == "s2"
    until(lambda: not group.station("s1").running, "the retired station to exit")
    host.ack()
    sent = [host.send(peer, "up0")]
    assert read_through(peer, "up0") == ["up0"]
    peer.send(host.name, "down1")
    host.bodies_through("down1")

    group.cut(host.name, "s2", silent=True)
    sent.append(host.send(peer, "in transit"))
    group.station("s2").kill()
    group.restore(host.name)
    host.detached()
    sent.append(host.send(peer, "up1"))
    retire("s2", "--lost", "--force")
    host.reaches(sent[-1])
    assert host.station == "s3"
    peer.send(host.name, "down2")
    assert host.bodies_through("down2") == texts("down", 0, 3)
    # The host may fail over before the loss is declared, so the notice has no fixed place among its messages.
    events = [peer.receive(TIMEOUT_S) for _ in range(3)]
    assert [event.text for event in events if not isinstance(event, Discontinuity)] == ["in transit", "up1"]
    assert [host.receipt(each)["state"] for each in sent] == ["stored"] * 3
    host.expect("discontinuity")
    assert len(host.events("discontinuity")) == 1, "the lost station of a pair may have gone on with one copy"
