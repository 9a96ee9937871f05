"""Expired messages and push wake-up, on station cores in memory."""

from __future__ import annotations

from roamcast.middleware.model.host_frames import Ack, Data
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.station import absence
from tests.unit.mss_station.services.test_wakeup import Scene


def send(scene, ttl, to=None):
    writer = scene.writer
    writer.own += 1
    writer.transmit(Data(writer.last_epoch, writer.own, writer.received_to, to, b"m", ttl))
    writer.ack()
    scene.net.deliver()


def test_an_expired_message_in_a_spool_wakes_nobody():
    scene = Scene(failover=True)
    scene.bob.attach(2)
    send(scene, 20 * SECOND, "bob")
    scene.bob.attach(3)  # without acknowledging it
    scene.bob.transmit(Ack(scene.bob.last_epoch, scene.bob.cursor))
    scene.bob.cut()
    scene.net.run(30 * SECOND)
    assert scene.waiting(3) is None


def test_a_backlog_of_expired_messages_is_not_read_again_every_second(monkeypatch):
    scene = Scene(spool_grace=SECOND)
    for _ in range(200):
        send(scene, 1)
    scene.net.run(20 * SECOND)
    assert scene.report() is None
    examined = []
    monkeypatch.setattr(absence, "has_expired", lambda *times: examined.append(times) or True)
    assert scene.report() is None
    assert len(examined) < 10
