"""The hosts that a removal leaves with too few known stations."""

from __future__ import annotations

from dataclasses import replace

from roamcast.mss_station.config.schema import LOST, RETIRED, StationRecord
from roamcast.mss_station.requests.retirement import Contact, hosts_with_few_stations

S1, S2, S3, S4 = (StationRecord(f"s{n}", n, n, f"tcp://h:{n}", f"tcp://s:{n}", (f"key{n}",), ()) for n in (1, 2, 3, 4))
SEEN = {"s1": 10, "s2": 20, "s3": 30, "s4": 40}
HOSTS = [Contact("first", 15, 1), Contact("sleeper", 25, 1), Contact("recent", 45, 1), Contact("visitor", 0, 4)]


def names(members, leaving, seen=SEEN):
    return list(hosts_with_few_stations(HOSTS, members, seen, leaving))


def test_a_host_knows_the_stations_that_joined_before_its_last_contact():
    assert names([S1, S2, S3, S4], "s3") == ["first"]
    assert names([S1, S2, replace(S3, state=RETIRED), S4], "s2") == ["first", "sleeper"]


def test_one_station_is_enough_if_no_other_remains():
    assert names([S1, S2], "s2") == names([S1], "s1") == []
    assert names([S1, S2], "s1") == ["first"]


def test_a_station_with_the_address_and_key_of_a_lost_one_is_known():
    restored = replace(S4, hosts=S2.hosts, host_key=S2.key_for_hosts)
    assert names([S1, replace(S2, state=LOST), S3, restored], "s3") == ["first"]


def test_a_record_that_was_rewritten_is_as_old_as_later_slots_show():
    assert names([S1, S2, S3], "s3", SEEN | {"s2": 99}) == ["first", "sleeper"]
