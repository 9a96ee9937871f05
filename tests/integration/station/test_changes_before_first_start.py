"""Scripts that add topics and host groups between `join` and `run`."""

from __future__ import annotations

from examples.support.cluster import Cluster
from roamcast.mss_station.store import read_lan
from tests.integration.station.catch_up_checks import events_before_the_end, is_ready
from tests.support.waiting import TIMEOUT_S, until


def entries(station, prefix):
    return {key: entry for key, entry in read_lan(station.directory).entries.items() if key.startswith(prefix)}


def test_new_topics_and_members_spread_and_existing_topics_stay_as_they_are(tmp_path):
    with Cluster(tmp_path, 1, later=1) as group:
        (s1,) = group.stations
        s1.admin.groups.set("staff", ["phone"])
        s1.admin.topics.add("old-open")
        s1.admin.topics.add("old-closed", receive=["@staff"])
        s1.admin.topics.add("again")
        s1.admin.topics.remove("again")
        backend, phone = group.agent("backend", "s1"), group.agent("phone", "s1")
        for topic in ("old-open", "old-closed"):
            phone.subscribe(topic)
            phone.receive(timeout=TIMEOUT_S).ack()
        phone.suspend()
        for topic in ("old-open", "old-closed"):
            assert backend.publish(topic, topic).wait(TIMEOUT_S) == "stored"
        before = entries(s1, "topics/old")

        s2 = group.join(s1)
        assert s2.has_joined(TIMEOUT_S)
        for topic in ("old-open", "old-closed", "again", "new"):
            assert "unless the group already has" in s2.admin.topics.add(topic, send="*", receive=["ada"]).warnings[-1]
            s2.admin.topics.grant(topic, "receive", ["@team"])
        s2.admin.groups.add("staff", ["ada"])
        s2.admin.groups.set("team", ["bob"])
        added = [s2.admin.topics.get(topic) for topic in ("again", "new")]

        s1.stop()
        s2.start()
        s2.kill()
        s1.start()
        s2.start()
        until(lambda: is_ready(s2), "s2 is ready")
        group.sync()
        for station in (s1, s2):
            assert entries(station, "topics/old") == before
            assert [station.admin.topics.get(topic.name) for topic in added] == added
            assert [station.admin.groups.get(name).hosts for name in ("staff", "team")] == [("ada", "phone"), ("bob",)]
        assert "topic_not_added" in s2.output()
        phone.resume()
        assert events_before_the_end(backend, phone) == ["old-open", "old-closed"]

        s2.admin.topics.remove("new")
        s2.restart()
        until(lambda: is_ready(s2), "s2 is ready again")
        assert "new" not in [topic.name for topic in s2.admin.topics.list()]
