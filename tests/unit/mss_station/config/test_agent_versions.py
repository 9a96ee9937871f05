"""The setting `lowest-agent-version` does not fall when stations write it concurrently."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import PACKS_VERSION
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config.agent_versions import release_of
from roamcast.mss_station.config.updates import Updates
from roamcast.mss_station.errors import SchemaError
from tests.unit.mss_station.config.replicating_stations import Pair, Station

KEY = "settings/lowest-agent-version"


def updates(station: Station) -> Updates:
    return Updates(station.directory, lambda: station.port.entries, station.port.put, tuple)


@pytest.fixture
def pair() -> Pair:
    pair = Pair()
    pair.one.tick()
    pair.other.tick()
    pair.settle()
    return pair


@pytest.mark.parametrize("deletes", [False, True])
def test_a_later_write_of_the_default_loses_against_a_rise(pair: Pair, deletes: bool) -> None:
    one, other = pair.one, pair.other
    one.tick(lambda _: updates(one).set(KEY, "0.7.0"))
    other.now += SECOND
    other.tick(lambda _: updates(other).set(KEY, "0.6.0"))
    if deletes:
        other.tick(lambda _: updates(other).delete(KEY))
    pair.settle()
    assert [each.directory.settings().lowest_version for each in (one, other)] == [PACKS_VERSION] * 2


def test_a_rise_in_the_same_tick_already_counts(pair: Pair) -> None:
    one = pair.one

    def lower(_: object) -> None:
        with pytest.raises(SchemaError, match="can only rise"):
            updates(one).set(KEY, "0.6.0")

    one.tick(lambda _: updates(one).set(KEY, "0.7.0"), lower)
    assert one.directory.settings().lowest_version == PACKS_VERSION


def test_a_host_link_is_named_by_the_highest_release_that_admits_it() -> None:
    assert [release_of(minor) for minor in (0, 7, 8, 9)] == [None, "0.6.0", "0.7.0", "0.7.0"]
