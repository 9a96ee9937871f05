"""The default limits between real applications: photos pass, and a flood costs nobody a stored message."""

from __future__ import annotations

import pytest

from roamcast.mh_agent import Message
from roamcast.mss_station.testing import LocalGroup
from tests.support.waiting import TIMEOUT_S, until

PART_BYTES = 128 << 10
PHOTO = [bytes([number]) * PART_BYTES for number in range(24)]


def bodies(agent, count):
    found = []
    while len(found) < count:
        event = agent.receive(TIMEOUT_S)
        assert isinstance(event, Message), (event, len(found))
        event.ack()
        found.append(event.body)
    return found


def send_photo(phone, backend):
    receipts = phone.send_many("backend", PHOTO)
    assert bodies(backend, len(PHOTO)) == PHOTO
    assert {receipt.wait(TIMEOUT_S) for receipt in receipts} == {"stored"}


@pytest.mark.long("beyond-the-quota")
@pytest.mark.parametrize("more", [0, 20], ids=["burst", "beyond-the-quota"])
def test_a_phone_sends_photos_while_a_station_is_down(more):
    with LocalGroup(3, proxies=False) as group:
        group.enrol("phone", "s2", groups=[])
        phone, backend = group.agent("phone", "s2"), group.agent("backend", "s3")
        group.station("s1").kill()
        for _ in range(10):
            send_photo(phone, backend)
        assert group.station("s2").status()["limited_senders"] == []
        for _ in range(more):
            send_photo(phone, backend)
        assert "sender-refused" not in group.station("s2").output()


@pytest.mark.long
def test_an_abandoned_subscriber_does_not_stop_the_other_messages_of_a_phone():
    with LocalGroup(topics=["camera"], proxies=False) as group:
        group.enrol("phone", groups=[])
        phone, backend, gone = map(group.agent, ("phone", "backend", "gone"))
        assert gone.subscribe("camera").wait(TIMEOUT_S) == "stored"
        gone.close()
        until(lambda: phone.publish("camera", PHOTO[0]).wait(TIMEOUT_S) == "refused", "the quota is used up", 300)
        send_photo(phone, backend)
        station = group.station("s1")
        (full,) = until(lambda: station.status()["full_queues"], "the status shows the queue")
        assert (full["queue"], full["hosts"]) == ("topic camera", ["gone"])
        group.admin.hosts.expire(full["hosts"])
        until(lambda: phone.publish("camera", "again").wait(TIMEOUT_S) == "stored", "the topic is free")


@pytest.mark.long
def test_a_flood_to_a_backend_that_pauses_discards_nothing():
    body, count = bytes(250_000), 1_100
    with LocalGroup(proxies=False) as group:
        ada, flooder, backend = map(group.agent, ("ada", "flooder", "backend"))
        assert ada.send("backend", "before").wait(TIMEOUT_S) == "stored"
        for _ in range(count // 20):
            assert {receipt.wait(TIMEOUT_S) for receipt in flooder.send_many("backend", [body] * 20)} == {"stored"}
        until(lambda: group.station("s1").status()["backlog"]["bytes"] > count * len(body), "all are in the backlog")
        assert bodies(backend, 1) == [b"before"]
        assert all(bodies(backend, 1) == [body] for _ in range(count))
