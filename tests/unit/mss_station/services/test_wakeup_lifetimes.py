"""Expired messages and push wake-up, on station cores in memory."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Ack, Data
from roamcast.middleware.model.rows import has_expired
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.station import absence
from tests.unit.mss_station.services.absent_host import Scene


def send(scene, ttl, to=None):
    writer = scene.writer
    writer.own += 1
    writer.transmit(Data(writer.last_epoch, writer.own, writer.received_to, to, b"m", ttl))
    writer.ack()
    scene.net.deliver()


def test_an_expired_message_in_a_spool_wakes_nobody():
    scene = Scene()
    scene.bob.attach(2)
    send(scene, 20 * SECOND, "bob")
    scene.bob.attach(3)  # without acknowledging it
    scene.bob.transmit(Ack(scene.bob.last_epoch, scene.bob.cursor))
    scene.bob.cut()
    scene.net.run(5 * SECOND)
    assert scene.waiting(3) == "direct"
    scene.net.run(25 * SECOND)
    assert scene.waiting(3) is None


@pytest.mark.parametrize("to", [None, "bob"])
def test_a_backlog_of_expired_messages_is_read_once_and_hides_no_later_message(monkeypatch, to):
    scene = Scene(spool_grace=SECOND)
    for _ in range(150):
        send(scene, 1, to)
    scene.net.run(20 * SECOND)
    examined = []
    monkeypatch.setattr(absence, "has_expired", lambda *times: examined.append(times) or has_expired(*times))
    assert [scene.report(), scene.report()] == [None, None]
    examined.clear()
    assert scene.report() is None and examined == []
    send(scene, 0, to)
    assert scene.report() == ("direct" if to else "other")


def test_a_direct_message_does_not_wait_for_the_search_through_expired_broadcasts():
    scene = Scene()
    for _ in range(150):
        send(scene, 1)
    assert scene.absence().has_messages() is None
    for _ in range(150):
        send(scene, 1)
    send(scene, 0, "bob")
    assert scene.report() == "direct"
