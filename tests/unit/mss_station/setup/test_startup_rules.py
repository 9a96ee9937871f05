"""The decision of `mss-station up` in an empty directory."""

from __future__ import annotations

import itertools
from dataclasses import replace

import pytest

from roamcast.mss_station.setup.directory_state import DirectoryState, KnownStation, announce, read_state
from roamcast.mss_station.setup.startup_rules import Found, JoinAs, Wait, decide

URLS = ("u1", "u2", "u3")
EMPTY = [DirectoryState("empty", f"s{number}", "fleet", URLS, f"run{number}") for number in (1, 2, 3)]


def member(*stations: tuple[str, str, str], running: bool = True) -> DirectoryState:
    known = tuple(KnownStation(*station) for station in (("s3", "active", "3"), *stations))
    return DirectoryState("member", "s3", "fleet", running=running, stations=known)


def decision(own: DirectoryState, *answers, generation: int | None = None, may_found: bool = True):
    return decide(own, generation, dict(zip(URLS, answers, strict=True)), may_found=may_found)


def test_only_the_first_station_founds_and_only_if_all_report_that_they_are_empty():
    def forms(empty: DirectoryState) -> list:
        others = ({"state": "joining"}, {"state": "later"}, {"group": "other"}, {"peers": URLS[:2]})
        changed = [replace(empty, **fields) for fields in others]
        members = [member(), member(running=False), replace(member(), group="other")]
        return [empty, *changed, *members, DirectoryState("unknown"), "does not answer"]

    cases = itertools.product(EMPTY, itertools.product(*map(forms, EMPTY)))
    assert [(own, answers) for own, answers in cases if decision(own, *answers) == Found()] == [(EMPTY[0], (*EMPTY,))]


@pytest.mark.parametrize(
    ("answers", "reason"),
    [
        ((EMPTY[0], EMPTY[1], "u3 does not answer"), "but u3 does not answer"),
        ((EMPTY[0], EMPTY[0], EMPTY[0]), "a URL of its own"),
        ((replace(EMPTY[0], run="another machine"), *EMPTY[1:]), "none of the peers is this station"),
        ((*EMPTY[:2], member(running=False)), "start s3"),
        ((*EMPTY[:2], member(("s1", "active", "1"))), "retire DIR s1 --lost; this one then joins as s1.2"),
        ((*EMPTY[:2], member(("s1", "lost", "1"), ("s1.2", "active", "4"))), "retire DIR s1.2 --lost"),
    ],
)
def test_a_wait_names_its_cause(answers, reason):
    found = decision(EMPTY[0], *answers)
    assert isinstance(found, Wait)
    assert reason in found.reason


def test_join_only_never_founds():
    assert "--join-only" in decision(EMPTY[0], *EMPTY, may_found=False).reason
    assert decision(EMPTY[0], *EMPTY[:2], member(), may_found=False) == JoinAs("s1", ("u3",), ("s3",))


@pytest.mark.parametrize(
    ("known", "id", "needs_new_keys"),
    [
        ([("s1", "active", "7")], "s1", False),  # admitted before a crash
        ([("s1", "lost", "7")], "s1.2", True),  # and declared lost before it had finished
        ([("s1", "lost", "1"), ("s1.2", "retired", "2")], "s1.3", False),
    ],
)
def test_the_id_of_a_joining_station(known, id, needs_new_keys):
    found = decision(EMPTY[0], EMPTY[0], "does not answer", member(*known), generation=7)
    assert (found.id, found.needs_new_keys) == (id, needs_new_keys)


@pytest.mark.parametrize("trace", ["founded", "went-back", "station.toml"])
def test_a_directory_is_empty_only_if_up_has_said_so(tmp_path, trace):
    assert read_state(tmp_path).state == read_state(tmp_path / "missing").state == "unknown"
    announce(tmp_path, EMPTY[0])
    assert read_state(tmp_path) == EMPTY[0]
    (tmp_path / trace).touch()
    assert read_state(tmp_path).state == "unknown"
