"""The profile open-signup, applied to a running group, as phones see it."""

from __future__ import annotations

import pytest

from roamcast.mss_station.admin import profiles
from roamcast.mss_station.config.profiles import OPEN_SIGNUP
from roamcast.mss_station.errors import NotNow
from roamcast.mss_station.testing import LocalGroup
from tests.support.waiting import TIMEOUT_S, until


@pytest.fixture(scope="module")
def group():
    with LocalGroup(2, hosts=["eve", "ada", "office"], settings={"presence": True, "topic-default": "*"}) as group:
        group.admin.topics.add("news")
        group.sync()
        group.admin.groups.add("backend", "office")
        with group.agent("ada", "s2") as ada, ada.reader():
            ada.subscribe("news")
            assert ada.receive(TIMEOUT_S).topic == "news"
        group.sync()
        with group.agent("office", "s2") as office:
            assert office.broadcast("waiting", "news").wait(TIMEOUT_S) == "stored"
        directory = group.station("s1").directory
        group.station("s2").stop()
        with pytest.MonkeyPatch.context() as patch, pytest.raises(NotNow, match=r"no setting was changed.*s2"):
            patch.setattr(profiles, "SYNC_S", 0.1)
            profiles.apply_profile(directory, OPEN_SIGNUP)
        group.start()
        profiles.apply_profile(directory, OPEN_SIGNUP)
        group.admin.topics.add("secret")
        group.admin.topics.add("pos.<host>", send="*")
        group.sync()
        yield group


def reasons(*receipts):
    until(lambda: all(each.state == "refused" for each in receipts), "the refusals")
    return {each.reason for each in receipts}


def test_a_message_that_waited_for_a_subscriber_still_arrives(group):
    with group.agent("ada") as ada:
        until(lambda: getattr(ada.receive(1), "text", "") == "waiting", "the earlier message")


def test_a_phone_reaches_only_the_backend_and_granted_topics(group):
    with group.agent("eve") as eve, group.agent("office") as office:
        assert office.subscribe("pos.*").wait(TIMEOUT_S) == "stored"
        assert office.receive(TIMEOUT_S).topic == "pos.*"
        reasons(eve.broadcast("x"), eve.send("ada", "x"), eve.broadcast("x", "news"), eve.subscribe("$presence/*"))
        eve.send("office", "order")
        eve.broadcast("here", "pos.eve")
        assert [office.receive(TIMEOUT_S).text for _ in range(2)] == ["order", "here"]


def test_refusals_do_not_tell_which_names_exist(group):
    topics, presence = ["pos.ada", "pos.zoe", "secret", "missing"], ["$presence/ada", "$presence/zoe"]
    with group.agent("eve") as eve:
        assert len(reasons(eve.send("ada", "x"), eve.send("zoe", "x"))) == 1
        assert len(reasons(*(eve.broadcast("x", topic) for topic in topics))) == 1
        assert len(reasons(*map(eve.subscribe, topics))) == 1
        assert len(reasons(*map(eve.subscribe, presence))) == 1
        assert len(reasons(*map(eve.unsubscribe, topics + presence))) == 1
