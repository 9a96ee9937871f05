"""Each shared fault is in force during its block, and over afterwards."""

from __future__ import annotations

from examples.support.cluster import Cluster
from tests.soak.faults import frozen, killed, partitioned, restarted
from tests.support.waiting import until


def test_a_group_recovers_from_each_fault(tmp_path):
    with Cluster(tmp_path, 2) as group:
        one, other = group.stations
        with killed(one, other):
            assert not one.running and not other.running
        with restarted(one):
            assert not one.running
        with restarted(one, at_once=True):
            assert one.running
        with frozen(one):
            assert one.running
        with partitioned(group, one, other, silent=False):
            until(lambda: not one.linked_peers(), "the link is down")
        with partitioned(group, one, silent=True):
            assert not any(proxy.is_open for proxy in group.links.of_stations.values())
        until(lambda: one.linked_peers() == {other.id}, "the link is up")
