"""`mss-station plan`: the recommendation, the estimated loads, and a setting that is valid."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest

from roamcast.middleware.fifo_broadcast.cluster_costs import gain
from roamcast.mss_station.cli import main
from roamcast.mss_station.config.cluster_syntax import read_clusters
from roamcast.mss_station.config.settings import setting


def output(capsys: pytest.CaptureFixture[str], *arguments: str) -> str:
    assert main(["plan", *arguments]) == 0
    return capsys.readouterr().out


def plan(capsys: pytest.CaptureFixture[str], *arguments: str) -> Any:
    return json.loads(output(capsys, *arguments, "--json"))


@pytest.mark.parametrize(
    ("arguments", "recommended"),
    [
        (("--stations", "1"), "flat"),
        (("--stations", "20"), "flat"),
        (("--stations", "50"), "flat"),
        (("--stations", "100"), "pairs"),
        (("--stations", "50", "--rate", "2.5"), "pairs"),
        (("--stations", "50", "--rate", "0.5"), "flat"),
        (("--stations", "100", "--rate", "0.5"), "pairs"),
        (("--stations", "100", "--rate", "0.5", "--fixed-cost", "500"), "flat"),
        (("--stations", "20", "--rate", "9.4", "--fixed-cost", "500"), "pairs"),
    ],
)
def test_the_recommendation_follows_the_gain(
    capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], recommended: str
) -> None:
    found = plan(capsys, *arguments)
    assert found["recommended"] == recommended
    assert found["gain"] == pytest.approx(gain(found["stations"], found["rate"], found["fixed_cost"]), abs=0.001)
    assert (found["gain"] > 1) == (recommended == "pairs") == (found["pairs"] is not None) == bool(found["setting"])


def test_loads_and_hops_are_reported(capsys: pytest.CaptureFixture[str]) -> None:
    found = plan(capsys, "--stations", "100", "--rate", "2.3", "--fixed-cost", "100")
    assert found["flat"]["station"] == {"pdus": 3.3, "cells": 660.0} and found["flat"]["hops"] == [1, 2, 3]
    split = found["pairs"]
    assert (split["clusters"], split["size"], split["gateways"], split["hops"]) == (10, 19.0, 45, [2, 4, 6])
    assert split["station"] == {"pdus": 1.437, "cells": 171.003}
    assert split["gateway"] == {"pdus": 2.874, "cells": 344.006}


@pytest.mark.parametrize("stations", ["25", "100", "1023"])
def test_the_setting_is_ready_to_use(capsys: pytest.CaptureFixture[str], stations: str) -> None:
    text = output(capsys, "--stations", stations, "--rate", "2.5", "--fixed-cost", "50")
    value = text.rstrip().splitlines()[-1].strip().strip("'")
    clusters = setting("clusters").read(value)
    assert clusters == plan(capsys, "--stations", stations, "--rate", "2.5", "--fixed-cost", "50")["setting"] == value
    assert len(read_clusters(value).ids()) == int(stations)


def test_the_text_form_has_a_table(capsys: pytest.CaptureFixture[str]) -> None:
    text = output(capsys, "--stations", "100", "--rate", "2.3")
    assert text.startswith("100 stations: 10 clusters of about 19, each pair joined by a gateway and a standby; ")
    assert re.search(r"^one flat cluster +every station +3\.30 +660 +1 / 2 / 3$", text, re.M)
    assert re.search(r"^10 clusters +station +1\.44 +171 +2 / 4 / 6$", text, re.M)
    assert re.search(r"^ +gateway or standby +2\.87 +344$", text, re.M)
    flat = output(capsys, "--stations", "1")
    assert flat.startswith("1 station: one flat cluster, which is the default") and "config set" not in flat


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("--stations", "0"), "--stations must be from 1 to 1023, not 0"),
        (("--stations", "1024"), "--stations must be from 1 to 1023, not 1024"),
        (("--stations", "9", "--rate", "-1"), "--rate must be a number from 0 to 1,000,000, not -1"),
        (("--stations", "9", "--fixed-cost", "inf"), "--fixed-cost must be a number from 0 to 1,000,000, not inf"),
        (("--stations", "100", "--rate", "1e308"), "--rate must be a number from 0 to 1,000,000, not 1e+308"),
        (("--stations", "9", "--rate", "nan"), "--rate must be a number from 0 to 1,000,000, not nan"),
    ],
)
def test_invalid_arguments_are_rejected(
    capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], message: str
) -> None:
    assert main(["plan", *arguments]) == 2
    assert capsys.readouterr().err == f"mss-station: {message}\n"


def test_help_shows_the_defaults(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(["plan", "--help"])
    text = " ".join(capsys.readouterr().out.split())
    assert "default is N / 256" in text and "(default 100)" in text
