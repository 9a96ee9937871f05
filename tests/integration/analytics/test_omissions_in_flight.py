"""A message that a real station leaves out is found wherever its host acknowledges, or is listed as unchecked."""

from __future__ import annotations

import json

import pytest

from tests.compat import counted_night
from tests.compat.counted_night import TEXTS
from tests.compat.deployment import Deployment, wait
from tests.compat.releases import RECORDED_AT
from tests.support.station_patches import (
    OMITTED,
    omit_from_fan_out,
    omit_from_frames,
    omit_when_encoding,
    omit_when_loading,
)

RECEIVED = [text for text in TEXTS if text != OMITTED]


def stays(group):
    """Acknowledge in the session that had the messages."""


def moves(group):
    group.move("bob", "south")


def sleeps_through_a_restart(group):
    group.stop("north")
    group.start("north")


def fails_over(group):
    with group.frozen("north"):
        group.move("bob", "south")


def outlives_its_station(group):
    group.kill("north")
    group.start("north")


def audited(home, patch, goes_on):
    """Let bob receive ada's messages at north, and acknowledge them after `goes_on`.

    Return the audit's exit code, output and report, and the ids between the neighbours of the omitted message.
    """
    stations = ["north", "south"] if goes_on in (moves, fails_over) else ["north"]
    with Deployment(home, clock=RECORDED_AT, patch=patch) as group:
        group.create_group("ada", "bob", stations=stations)
        counted_night.subscribe(group, "bob")
        counted_night.send(group, "broadcast", topic="weather")
        ids = {body.decode(): id for body, id in group.call("hold_until", "bob", TEXTS[-1].encode())}
        assert list(ids) == RECEIVED
        goes_on(group)
        group.call("acknowledge_held", "bob")
        wait(lambda: group.call("status", "bob")["state"] == "open", "bob is attached")
        group.call("submit", "bob", "send", "ada", b"read")
        group.call("invoke", "bob", "close")
        group.stop(*stations)
        for station in stations:
            group.admin(f"logs upload {station} uploaded")
        code, output, errors = group.run("roamcast-audit --logs uploaded --out audit --date all --engine local")
    slot, before = ids["m2"]
    omitted = {f"{slot}:{n}" for n in range(before + 1, ids["m4"][1])}
    return code, output + errors, json.loads((home / "audit/all/report.json").read_text()), omitted


@pytest.mark.long
@pytest.mark.full("omit_when_encoding-moves")
@pytest.mark.parametrize(
    ("patch", "goes_on"),
    [
        *((patch, stays) for patch in (omit_when_loading, omit_when_encoding)),
        *(
            (patch, goes_on)
            for patch in (omit_from_fan_out, omit_from_frames, omit_when_loading, omit_when_encoding)
            for goes_on in (moves, fails_over)
        ),
        (omit_from_frames, sleeps_through_a_restart),
    ],
)
def test_the_night_is_violated_and_names_the_host_and_the_message(tmp_path, patch, goes_on):
    code, output, report, omitted = audited(tmp_path, patch, goes_on)
    assert code == 1, output
    [found] = (group for group in report["findings"] if group["severity"] != "info")
    [example] = found["examples"]
    assert (found["kind"], example["host"], example["sender"]) == ("not_sent", "bob", "ada")
    assert example["message"] in omitted


@pytest.mark.long
def test_deliveries_whose_count_a_crash_has_destroyed_are_listed_as_unchecked(tmp_path):
    code, output, report, _ = audited(tmp_path, omit_from_frames, outlives_its_station)
    assert code == 0, output
    [listed] = (each for each in report["coverage"]["unchecked_deliveries"] if each["host"] == "bob")
    assert listed["reason"] == "no_count"
    assert listed["deliveries"] - len(TEXTS) in (0, 1)  # the count of his subscription may be lost too
    assert f"host bob: {listed['deliveries']} deliveries without a logged count" in output
    assert "unchecked" in report["sentence"]
