"""Findings name stations and topics."""

from __future__ import annotations

import pytest

from roamcast.analytics.model.ids import topic_text
from roamcast.analytics.report.names import Names
from roamcast.middleware.model.rows import PRESENCE
from tests.unit.analytics.audit_world import A
from tests.unit.analytics.topic_world import FAMILY

PATH = "/my station 1 logs/1.rclog"
NAMES = Names(
    {1: "north", 2: "south", 3: "twin", 4: "twin", 5: "2", 6: "a\x1b"},
    {A: "ann"},
    {7: "news", FAMILY: "pos.<host>"},
    frozenset({PATH}),
)


@pytest.mark.parametrize(
    ("witness", "named"),
    [
        ("at 2:1 (station 1) and 2:3 (station 2)", "at 2:1 (station north) and 2:3 (station south)"),
        ("keys of station 2 (south) and station 1's log", "keys of station south and station north's log"),
        ("stations 1 and 2 disagree", "stations north and south disagree"),
        ("logs of stations 1, 2, 9 have", "logs of stations north, south and 9 have"),
        ("station 4, station 5, station 6", "station twin (slot 4), station 2 (slot 5), station a\\x1b"),
        (f"{PATH}, segment 1 of station 1,", f"{PATH}, segment 1 of station north,"),
        ("host substation 1 and station 12345", "host substation 1 and station 12345"),
        ("acknowledged 2:2 2 times: and 12 times", "acknowledged 2:2 twice: and 12 times"),
        (topic_text(7), "topic news"),
        (topic_text(8), "topic 8"),
        (topic_text(FAMILY), "topic pos.*"),
        (topic_text(FAMILY | A), "topic pos.ann"),
        (topic_text(PRESENCE | A), "the presence of host ann"),
    ],
)
def test_numbers_become_names(witness: str, named: str) -> None:
    assert NAMES.in_text(witness) == named
