"""Chosen flips in the store of a lone station's process."""

from contextlib import closing, suppress

import pytest

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.api import Admin
from tests.damage.actions import attach, read_until, store
from tests.damage.flips import Flip
from tests.damage.layout import Layout, query
from tests.damage.samples import Sample, build
from tests.damage.stages import VICTIM, NoStation, ProcessStage
from tests.damage.verdicts import says_damaged
from tests.unit.mss_station.store.tampering import edit

BODIES = [b"m1", b"m2", b"m3", b"m4", b"m5"]


def leave_messages_for_bob(stage):
    attach(stage, "bob", VICTIM)
    stage.end("bob")
    store(stage, *stage.open("ada").send_many("bob", BODIES))
    stage.collect()


@pytest.fixture
def sample(tmp_path):
    build(tmp_path / "sample", 1, leave_messages_for_bob)
    with (sample := Sample(tmp_path / "sample")).reserving_ports():
        yield sample


@pytest.fixture
def stage(sample):
    with closing(ProcessStage(sample.home)) as stage:
        yield stage


@pytest.mark.parametrize("hidden", [0, 2, 4], ids=["first", "third", "last"])
def test_a_message_that_the_index_hides_is_not_skipped(sample, stage, hidden):
    cells = Layout(sample.store).spans["backlog_by_audience"]["leaf cell"]
    assert len(cells) == len(BODIES)
    header = cells[hidden].start + 1
    audience = header + sample.store.read_bytes()[header]
    Flip("backlog_by_audience", "leaf cell", audience + 1, 0).apply(sample.store)
    assert query(sample.store, "PRAGMA quick_check") == [("ok",)]

    with suppress(NoStation):
        stage.start(VICTIM)
        stage.open("bob")
        stage.open("ada").send("bob", b"last")
        read_until(stage, b"last", "bob")

    received, sent = [event.body for event in stage.events["bob"]], [*BODIES, b"last"]
    if stage.stop_reason is None:
        assert received == sent
    else:
        assert says_damaged(stage.stop_reason)
        assert received == sent[: len(received)]


def test_damage_that_a_command_finds_stops_the_station(sample, stage):
    stage.start(VICTIM)
    stage.wait(lambda: Admin(sample.store.parent).health().ready, "the station to be ready")
    assert edit(sample.store.parent, "UPDATE lan_history SET wall = wall + 1 WHERE key = 'topics/news'")

    with pytest.raises(Error, match=" damaged"):
        Admin(sample.store.parent).topics.add("another")

    with pytest.raises(NoStation):
        stage.wait(lambda: False, "the station to stop")
    assert says_damaged(stage.stop_reason)
