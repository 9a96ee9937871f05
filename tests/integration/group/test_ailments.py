"""Every ailment of a station is crossed with every duty, and compared with the death of that station."""

from __future__ import annotations

import json

import pytest

from tests.integration.group.ailments import AILMENTS, DUTIES, tell
from tests.support.small_volume import run_on_small_volume

NOTICING_S = 25
"""The time that an ailment may cost once, on a busy machine. A duty that stays with the station takes minutes."""


@pytest.fixture(scope="module")
def when_dead(tmp_path_factory):
    return tell(tmp_path_factory.mktemp("dead"), "dead")


@pytest.mark.long
@pytest.mark.full("full-disk")
@pytest.mark.parametrize("ailment", [name for name in AILMENTS if name != "dead"])
def test_an_ailing_station_costs_no_more_than_a_dead_one(tmp_path, ailment, when_dead):
    if ailment == "full-disk":
        (volume := tmp_path / "volume").mkdir()
        run_on_small_volume(volume, tell.__module__, str(result := tmp_path / "result.json"), size_mib=48)
        seconds = json.loads(result.read_text())
    else:
        seconds = tell(tmp_path, ailment)
    print(ailment, {duty: (seconds[duty], when_dead[duty]) for duty in DUTIES})
    assert [duty for duty in DUTIES if seconds[duty] > when_dead[duty] + NOTICING_S] == []


@pytest.mark.long
@pytest.mark.full("3")
@pytest.mark.parametrize("stations", [1, 2, 3])
def test_a_group_whose_disks_are_all_full_delivers_and_takes_acknowledgements(tmp_path, stations):
    run_on_small_volume(tmp_path, f"{__package__}.full_group", str(stations), size_mib=96)
