"""Batches from one application to another through three stations with default settings."""

from __future__ import annotations

import pytest

from roamcast.mss_station.testing import LocalGroup
from tests.support.waiting import TIMEOUT_S, until

pytestmark = pytest.mark.full
BODIES = [str(number) for number in range(300)]


@pytest.fixture(scope="module")
def group():
    with LocalGroup(stations=3) as made:
        yield made


def read(agent, count):
    events = []
    while len(events) < count:
        more = agent.receive_many(count - len(events), TIMEOUT_S)
        assert more
        events += more
    return events


def test_each_message_has_its_own_identity_and_headers(group):
    office, ada = group.agent("office"), group.agent("ada")
    receipts = office.send_many("ada", BODIES, headers={"lang": "en"}, ttl=600)
    events = read(ada, len(BODIES))
    assert [event.text for event in events] == BODIES and not any(event.redelivered for event in events)
    assert [event.key for event in events] == [receipt.key for receipt in receipts]
    assert len({event.id for event in events}) == 300 and len({event.time for event in events}) <= 3
    assert all(event.headers == {"lang": "en"} and event.expires_at for event in events)
    assert {receipt.wait(TIMEOUT_S) for receipt in receipts} == {"stored"} and receipts[-1].id == events[-1].id
    ada.ack(events)


def test_a_new_run_gets_exactly_the_unacknowledged_messages_of_a_pack(group, tmp_path):
    depot, state = group.agent("depot"), tmp_path / "bob.state"
    with group.agent("bob", state=state, acknowledge="manual") as bob:
        depot.send_many("bob", BODIES[:10])
        events = read(bob, 6)
        bob.ack([events[4], events[0], events[2]])
    with group.agent("bob", state=state, acknowledge="manual") as bob:
        events = read(bob, 7)
        assert [event.text for event in events] == ["1", "3", "5", "6", "7", "8", "9"]
        assert [event.redelivered for event in events] == [True] * 3 + [False] * 4
        bob.ack(events)
        depot.send("bob", "next")
        assert read(bob, 1)[0].text == "next"


def test_the_operator_sees_each_message(group):
    store = group.agent("store")
    group.agent("eve").close()
    keys = [receipt.key for receipt in store.send_many("eve", BODIES)]
    assert store.flush(TIMEOUT_S)
    until(lambda: group.admin.hosts.status("eve").waiting == 300, "all messages wait")
    listed, after = [], None
    while not listed or after:
        page = group.admin.hosts.status("eve", after=after)
        listed, after = [*listed, *(message.key for message in page.messages)], page.next
    assert listed == ["{}/{}/{}".format(*key) for key in keys]
