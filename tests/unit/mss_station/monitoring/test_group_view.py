"""What the live page says about a group, given the reports of its stations."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from roamcast.middleware.model.health_frames import Waiting
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.monitoring.consequences import ADVICE
from roamcast.mss_station.monitoring.group_view import group_view
from roamcast.mss_station.monitoring.health import ProblemKind, Reason, assess
from roamcast.mss_station.monitoring.snapshot import Faults, Intake, Peer
from roamcast.mss_station.runtime.commit import NO_ROOM
from tests.unit.mss_station.monitoring.snapshots import READY, SOUTH, SOUTH_DOWN, snapshot


def south(**report: Any) -> Peer:
    return replace(SOUTH, report=replace(READY, **report))


def view(*peers: Peer, is_current: bool = True, **changes: Any) -> dict[str, Any]:
    taken = snapshot(peers=peers, **changes)
    return group_view(taken, assess(taken, 0), is_current=is_current)


def headings(shown: dict[str, Any]) -> list[str]:
    return [incident["heading"] for incident in shown["incidents"]]


def test_a_healthy_group_has_no_incident() -> None:
    shown = view(SOUTH)
    assert shown["verdict"] == {
        "tone": "good",
        "title": "Ready",
        "text": "Hosts send and receive through north and south.",
    }
    assert not shown["incidents"]


@pytest.mark.parametrize("kind", [*Reason, *ProblemKind])
def test_every_reason_and_problem_has_an_effect_and_a_command(kind: str) -> None:
    peer = south(reason=kind, text="why") if isinstance(kind, Reason) else south(problems=((kind, "why"),))
    assert kind in ADVICE, "add it to consequences.py"
    for intake in (Intake(), Intake(is_stopping=True)):
        incident = view(peer, intake=intake)["incidents"][-1]
        assert incident["effect"] and incident["steps"][-1]["command"] and "south reports: why" in incident["causes"]


def test_unknown_kinds_are_shown_with_the_text_of_their_sender() -> None:
    shown = view(south(reason="on_{fire}", text="{0} smoke", problems=(("too_warm", "40 degrees"),)))
    assert headings(shown) == ["On {fire} at south", "Too warm at south"]
    assert [each["causes"] for each in shown["incidents"]] == [
        ["south reports: {0} smoke"],
        ["south reports: 40 degrees"],
    ]
    assert shown["stations"][1]["state"] == "Not ready"


def test_hosts_move_only_if_another_station_is_well() -> None:
    full = south(reason="store_failed", text=NO_ROOM)
    assert view(full)["incidents"][0]["effect"].startswith("Hosts move to north")
    shown = view(full, intake=Intake(store_failure=NO_ROOM))
    assert shown["verdict"]["title"] == "No station accepts messages"
    assert headings(shown) == ["Full disk at north and south"] and "move" not in shown["incidents"][0]["effect"]
    shown = view(south(problems=(("disk_slow", "slow"),)), faults=Faults(slow_sync_s=2))
    assert shown["incidents"][0]["effect"].startswith("Messages flow at the pace of the disk")


def test_a_linked_peer_without_a_report_is_unknown() -> None:
    shown = view(replace(SOUTH, report=None))
    assert (shown["verdict"]["tone"], shown["stations"][1]["state"], shown["uncounted"]) == (
        "warning",
        "Unknown",
        "south",
    )


def test_a_link_between_two_peers_is_shown() -> None:
    shown = view(south(unreached=(3,)), replace(SOUTH, id="east", slot=3))
    assert [each["causes"] for each in shown["incidents"]] == [["south has no link to east."]]


def test_an_old_snapshot_says_nothing_about_the_peers() -> None:
    shown = view(SOUTH, replace(SOUTH_DOWN, id="east", slot=3), is_current=False)
    assert shown["verdict"]["tone"] == "bad" and [each["state"] for each in shown["stations"][1:]] == ["Unknown"] * 2


def test_a_large_outage_takes_one_short_incident() -> None:
    (incident,) = view(*[replace(SOUTH_DOWN, id=f"s{slot}", slot=slot) for slot in range(2, 60)])["incidents"]
    assert incident["heading"] == "No answer from s2, s3, s4 and 55 more" and len(incident["causes"]) == 4


def test_each_host_is_counted_once_and_preferably_by_its_own_station() -> None:
    here = {
        "waiting": ((0, Waiting(1, 1, 9 * SECOND)), (1, Waiting()), (2, Waiting(1, 2, 7 * SECOND))),
        "wall": 10 * SECOND,
    }
    there = Waiting(2, 5, 6 * SECOND)
    assert view(south(waiting=there), **here)["waiting"] == {
        "hosts": 3,
        "messages": 6,
        "oldest_s": 4,
        "is_partial": False,
    }
    for peer in (SOUTH, SOUTH_DOWN, south(waiting=there, reason="disk_low")):
        assert view(peer, **here)["waiting"] == {"hosts": 2, "messages": 3, "oldest_s": 3, "is_partial": False}
    assert view(south(waiting=there))["waiting"] is None
    assert view(south(waiting=Waiting(is_partial=True)), **here)["waiting"]["is_partial"]


def test_only_a_station_that_hears_another_proposes_to_declare_a_peer_lost() -> None:
    assert "--lost" not in str(view(SOUTH_DOWN))
    assert "--lost" in str(view(south(unreached=(3,)), replace(SOUTH_DOWN, id="east", slot=3)))
