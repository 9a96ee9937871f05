"""All that the latest release's manual offers to programs and scripts still exists, apart from the breaks below."""

from __future__ import annotations

from importlib.metadata import distribution
from pathlib import Path

import pytest

from roamcast.mh_agent import Agent, AsyncAgent
from tests.compat import log_surface, option_surface, output_surface, python_surface, service_surface
from tests.compat.deployment import CURRENT_CODE, Deployment
from tests.compat.driver import PROGRAMS
from tests.compat.releases import LATEST, RECORDED_AT
from tests.compat.surface import breaking_changes, json_traits

pytestmark = pytest.mark.quick

REMOVED_SPELLINGS = [
    *(f"mss-station: no longer has argument 1 = {word}" for word in ("groups", "message", "messages")),
    *(f"mss-station {word}: removed" for word in ("groups", "message", "messages")),
    *(f"mss-station groups {word}: removed" for word in ("add", "delete", "drop", "list", "set")),
    "mss-station dev: no longer has --t with a value",
    "mss-station dev: no longer has --t with several values",
    *(f"mss-station hosts {word}: no longer has --groups is  by default" for word in ("enrol", "enroll")),
]
REMOVED_OUTPUT = [
    *(f"settings: no longer has {name}" for name in ("lean-bodies", "publish-peers", "spool-bytes-max")),
    *(
        f"mss-station {command}: no longer has {key}{suffix}"
        for command, key, kind in (
            ("config list north --json (running)", "$[].value.link", "number"),  # a station's version of the link
            *(
                (f"status north --json ({situation})", f"$.records[].{alias}", "bool")  # constants for 0.1.0
                for situation in ("running", "south stopped", "south lost")
                for alias in ("link", "ready")
            ),
        )
        for suffix in ("", f" is {kind}")
    ),
]
"""These two lists are the intended breaks. The manual uses the words `link` and `ready`, but not for these keys."""


def test_python_names_and_signatures() -> None:
    recorded = LATEST.load("python")
    names = [name for name in recorded if "." not in name.partition(":")[2]]
    assert breaking_changes(recorded, python_surface.describe(names)) == []


def test_names_of_log_events_and_loggers() -> None:
    recorded, source = LATEST.load("log-names"), log_surface.parse(CURRENT_CODE)
    assert {"gateway_changed", "store_failed"} <= set(recorded["events"])
    current = {"events": [*log_surface.possible_event_names(source)], "loggers": [*log_surface.logger_names(source)]}
    assert breaking_changes(recorded, current) == ["events: no longer has unproven-claim"]


def test_async_agent_accepts_the_options_of_agent() -> None:
    AsyncAgent("ada.toml", state=None, acknowledge="manual", on_status=None, settings=None, journal=None)


def test_programs_and_extras() -> None:
    installed = distribution("roamcast")
    assert all(callable(installed.entry_points[program].load()) for program in PROGRAMS)
    assert {"station", "audit", "backend", "dev"} <= set(installed.metadata.get_all("Provides-Extra"))


def test_commands_and_options() -> None:
    assert sorted(breaking_changes(LATEST.load("options"), option_surface.describe())) == sorted(REMOVED_SPELLINGS)


@pytest.mark.full
def test_exit_codes_and_json_keys(tmp_path: Path) -> None:
    with Deployment(tmp_path, clock=RECORDED_AT) as group:
        current = output_surface.describe(group)
    assert breaking_changes(LATEST.load("output"), current) == REMOVED_OUTPUT


@pytest.mark.full
def test_http_api_and_metrics(tmp_path: Path) -> None:
    with Deployment(tmp_path, clock=RECORDED_AT) as group:
        current = service_surface.describe(group)
    assert breaking_changes(LATEST.load("services"), current) == []


@pytest.mark.parametrize(
    ("move", "compatible"),
    [
        (lambda self, station, wait=False: None, True),
        (lambda self, station=None: None, True),
        (lambda self, station, wait: None, False),
        (lambda self, target: None, False),
        (lambda self, *, station: None, False),
    ],
)
def test_signature_changes_are_classified(move: object, compatible: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    recorded = {"mh_agent:Agent.move": LATEST.load("python")["mh_agent:Agent.move"]}
    move.__module__ = Agent.__module__
    monkeypatch.setattr(Agent, "move", move)
    assert (not breaking_changes(recorded, python_surface.describe(["mh_agent:Agent"]))) == compatible


def test_additions_pass_and_removals_fail() -> None:
    recorded = {"list": json_traits([{"name": "ada"}])}
    assert not breaking_changes(recorded, {"list": json_traits([{"name": "bob", "new": 1}]), "new": []})
    assert breaking_changes(recorded, {"list": json_traits([{"host": "ada"}])})
    assert breaking_changes(recorded, {"list": json_traits([{"name": 1}])})
    assert breaking_changes(recorded, {})
