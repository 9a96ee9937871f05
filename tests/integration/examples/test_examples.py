"""The demo and the single-file examples, run as a user runs them."""

from __future__ import annotations

import re
import signal
from collections.abc import Callable
from pathlib import Path

import pytest

from examples.demo.auditing import AUDIT_S_MAX
from examples.support.link_profiles import PROFILES
from tests.support.programs import TIMEOUT_S, Example

GOOD_VERDICT = "lost 0, duplicated 0, out of order 0"

GROUP_CHANGES = [
    r"s3 is invited by s[12] and requests to join",
    r"s3 has joined",
    r"(s[12]) is killed",
    r"settings/away-max is set to 14d at s[123], while \1 is down",
    r"\1 is restarted",
    r"the setting has replicated to \1",
    r"(s[12]) is being retired",
    r"\2 has handed over its hosts and exited",
]

REVOCATION = [
    r"h02 is removed from the group crew at s[12]",
    r"h02 is notified that its subscription to crew has ended",
    r"h02 is back in the group, has subscribed again",
]

TAKEOVER = [
    r"two sites: s3 in the north, s4 in the south; s1 is the gateway, s2 the standby",
    r"s1 is killed \(SIGKILL\) under load",
    r"s2 forwards between the sites in place of s1",
    r"s1 is restarted",
    r"s1 forwards again, and s2 is on standby",
]


def good_output(demo: Example, timeout: float = TIMEOUT_S) -> str:
    """Wait for the demo, assert that its verdict is good, and return its output."""
    assert demo.finish(timeout=timeout) == 0, demo.output
    assert demo.lines[-1] == GOOD_VERDICT, demo.output
    return demo.output


def assert_in_order(patterns: list[str], output: str) -> None:
    assert re.search(".*".join(patterns), output, re.S), output


@pytest.mark.long
@pytest.mark.spark
def test_demo_runs_and_its_verdict_is_good(start_example: Callable[..., Example], seed: int, tmp_path: Path) -> None:
    demo = start_example("demo", "--audit", "--hosts", 6, "--seconds", 10, "--seed", seed)
    output = good_output(demo, AUDIT_S_MAX)
    for row in ("messages", "deliveries", "on topics", "retained", "handoffs", "cuts", "latency p50", "handoff p99"):
        assert re.search(rf"^  {row} +[\d,.]+", output, re.M), f"no row {row!r} in\n{output}"
    assert_in_order(REVOCATION, output)
    assert_in_order(GROUP_CHANGES, output)
    assert "verdict of the audit, from the delivery logs: clean" in output, output
    report = re.search(r"^audit report: (.+)$", output, re.M)
    assert report and Path(report[1]).read_text().lower().startswith("<!doctype html>")
    left = {path.name for home in tmp_path.glob("roamcast-demo-*") for path in home.iterdir()}
    assert left == {"audit"}, "the demo left files behind"


@pytest.mark.long
def test_demo_kills_the_gateway_between_two_sites(start_example: Callable[..., Example], seed: int) -> None:
    demo = start_example("demo", "--clusters", "--stations", 5, "--hosts", 4, "--seconds", 6, "--seed", seed)
    assert_in_order(TAKEOVER, good_output(demo))


def test_demo_runs_on_a_shaped_network(start_example: Callable[..., Example], seed: int) -> None:
    output = good_output(start_example("demo", "--network", "3g", "--hosts", 4, "--seconds", 6, "--seed", seed))
    assert_in_order(GROUP_CHANGES, output)
    latency = re.search(r"latency p50 +([\d,.]+) ms", output)
    assert latency, output
    assert float(latency[1].replace(",", "")) >= 1000 * PROFILES["3g"].round_trip_s, "hosts bypassed the shaped links"


@pytest.mark.full("set-up", "load")
@pytest.mark.long
@pytest.mark.parametrize(
    ("moment", "signals", "size"),
    [
        pytest.param("^seed ", [signal.SIGINT], (3, 2), id="set-up"),
        pytest.param("the load begins$", [signal.SIGTERM], (2, 2), id="load"),
        pytest.param("is removed from the group", [signal.SIGINT], (1, 3), id="revocation"),
        pytest.param("requests to join$", [signal.SIGINT, signal.SIGINT], (2, 2), id="joining"),
        pytest.param("is set to 14d", [signal.SIGINT], (2, 2), id="a station is down"),
        pytest.param("is being retired", [signal.SIGTERM, signal.SIGINT], (3, 2), id="retiring"),
    ],
)
def test_demo_ends_all_processes_when_it_is_stopped(
    start_example: Callable[..., Example],
    moment: str,
    signals: list[int],
    size: tuple[int, int],
    seed: int,
    tmp_path: Path,
) -> None:
    """Each case uses the fewest stations and hosts with which the demo reaches its moment."""
    home = tmp_path / "run"
    stations, hosts = size
    demo = start_example(
        "demo", "--keep", home, "--stations", stations, "--hosts", hosts, "--seconds", 5, "--seed", seed
    )
    demo.wait_for(moment)
    assert demo.finish(*signals) in [128 + number for number in signals], demo.output
    assert str(home) in demo.output
    demo.assert_clean_exit()


@pytest.mark.parametrize(
    ("name", "lines"),
    [
        ("quickstart.py", ["alice: hello, everybody", "alice: only for you", "bob: hello, alice"]),
        ("sealed_chat.py", ["bob: I will be there", "no file of the stations contains the plaintext", "is rejected"]),
    ],
    ids=["quickstart", "sealed_chat"],
)
def test_single_file_example(start_example: Callable[..., Example], name: str, lines: list[str]) -> None:
    example = start_example(name)
    assert example.finish() == 0, example.output
    assert_in_order(lines, example.output)
    example.assert_clean_exit()
