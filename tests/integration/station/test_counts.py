"""Neither a slow host nor one that reports false positions makes the audit accuse a correct station."""

from __future__ import annotations

from contextlib import closing

import pytest

from examples.support.cluster import Cluster
from roamcast.middleware.model.host_frames import Ack, Data, Refused, Uack
from tests.integration.audited_logs import assert_audit_is_clean
from tests.integration.outcomes import stored
from tests.integration.station.conftest import RawHost

BODY = bytes(40_000)
BATCH = 50
WINDOW = 2_000


def acknowledge(host, epoch, position):
    """Acknowledge, and send the host's first message, whose receipt shows that the station has seen both."""
    host.send(Ack(epoch, position))
    host.send(Data(epoch, 1, position, "ada", b"read"))
    host.receive(Uack)


def inferred(report):
    return {row["reason"]: row["count"] for row in report.workspace.fetch("inferred_counts")}


def test_frames_that_a_full_channel_has_refused_are_counted_once(tmp_path):
    settings = {"window-entries": str(WINDOW), "window-bytes": "128MiB"}
    with Cluster(tmp_path, 1, proxies=False, settings=settings) as group:
        ada, [station] = group.agent("ada"), group.stations
        group.enrol(["bob"])
        with closing(RawHost(group.credential("bob"), 1)) as bob:
            bob.attach()
            sent = 0
            while not station.status()["counters"].get("eagain.hosts"):
                assert sent < WINDOW, "the channel never fills"
                stored(*(ada.send("bob", BODY) for _ in range(BATCH)))
                sent += BATCH
            entries = []
            while len(entries) < sent:
                entries += bob.next_entries()
                bob.send(Ack(1, entries[-1][0]))  # the station gives up retrying a host that stays silent
            assert [item.number for _, item in entries] == list(range(1, sent + 1))
            acknowledge(bob, 1, entries[-1][0])
        report = assert_audit_is_clean(group, tmp_path / "uploaded")
    assert report.table("deliveries").num_rows == sent
    assert inferred(report) == {}


@pytest.mark.parametrize("is_restarted", [False, pytest.param(True, marks=pytest.mark.long)])
def test_positions_that_were_never_sent_are_refused_or_not_counted(tmp_path, is_restarted):
    with Cluster(tmp_path, 1, proxies=False, settings={"window-entries": "2"}) as group:
        ada = group.agent("ada")
        group.enrol(["bob"])
        for number in range(1, 6):  # one by one, so that each has a position
            stored(ada.send("bob", f"m{number}"))
        with closing(RawHost(group.credential("bob"), 1)) as bob:
            bob.attach()
            _, (last_sent, _) = bob.next_entries()
            bob.send(Ack(1, last_sent + 2))
            assert bob.receive(Refused).code == "bad-ack"
        if is_restarted:
            group.stations[0].restart()
        with closing(RawHost(group.credential("bob"), 1)) as bob:
            bob.attach(2, last_epoch=1, c=last_sent + 2)
            position, item = bob.next_entries()[0]
            assert item.number > 3
            acknowledge(bob, 2, position)
        report = assert_audit_is_clean(group, tmp_path / "uploaded")
    assert inferred(report) == {"no_count": item.number - 3}  # the two that were sent are counted
