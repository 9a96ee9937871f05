"""The audit finds a message that a real station has not sent to an application, without a journal."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import pytest

from roamcast.mss_station.store import STORE_NAME
from tests.compat import counted_night
from tests.compat.counted_night import TEXTS
from tests.compat.deployment import Deployment, wait
from tests.compat.releases import RECORDED_AT
from tests.support.station_patches import OMITTED, omit_from_backlog, omit_from_fan_out


def through_backlog(group):
    group.admin("config set north settings/spool-grace 100ms")
    group.attach("bob", "north")
    group.call("invoke", "bob", "close")
    counted_night.send(group, "send", "bob")
    with closing(sqlite3.connect(f"{(group.home / 'north' / STORE_NAME).as_uri()}?mode=ro", uri=True)) as store:
        direct = "SELECT count(*) FROM backlog WHERE audience < 0"
        wait(lambda: store.execute(direct).fetchall() == [(len(TEXTS),)], "the messages are in the backlog")
    group.attach("bob", "north")


def through_topic(group):
    counted_night.subscribe(group, "bob")
    counted_night.send(group, "broadcast", topic="weather")


def received_by_bob(home, send, patch=None):
    with Deployment(home, clock=RECORDED_AT, patch=patch) as group:
        group.create_group("ada", "bob", stations=["north"])
        send(group)
        texts = counted_night.read(group, "bob")
        counted_night.wait_acknowledged(group, "bob")
        group.stop("north")
    return texts


@pytest.mark.long
@pytest.mark.parametrize(
    ("send", "patch"),
    [(through_backlog, omit_from_backlog), pytest.param(through_topic, omit_from_fan_out, marks=pytest.mark.long)],
)
def test_an_omitted_message_violates_the_night_and_has_no_delivery_row(tmp_path, send, patch):
    received = received_by_bob(tmp_path, send, patch)
    assert received == ["m1", "m2", "m4", "m5"]
    night = counted_night.audit(tmp_path)
    assert night.code == 1, night.output
    assert night.findings() == [("not_sent", "bob", night.id_of(OMITTED))]
    assert "bob" in night.output
    assert night.id_of(OMITTED) in night.output
    assert night.delivered_to("bob") == received


@pytest.mark.long
@pytest.mark.parametrize("send", [through_backlog, through_topic])
def test_without_the_fault_every_delivery_is_counted(tmp_path, send):
    assert received_by_bob(tmp_path, send) == TEXTS
    night = counted_night.audit(tmp_path)
    assert night.code == 0, night.output
    assert night.delivered_to("bob") == TEXTS
    assert night.report["coverage"]["counted"] == night.report["counts"]["deliveries"]
