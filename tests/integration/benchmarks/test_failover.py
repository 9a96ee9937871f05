"""The failover benchmark measures a real outage and a real backlog, and notices wrong deliveries."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

import pytest

from benchmarks.failover import outage_jetstream, outage_load, outage_roamcast
from benchmarks.failover import run as failover
from benchmarks.failover.outage_load import BODY, Client
from benchmarks.rig.group import Placement, StationGroup
from benchmarks.servers import nats_server
from examples.support.commands import CommandFailed
from tests.support.tools import find_tool

pytestmark = pytest.mark.long


ABSENT = {"hosts": 1, "broadcasts": 1, "ticks": 1, "peak_mib": 1, "longest_tick_ms": 1}
RESULTS = {"baseline": None, "absent": {**ABSENT, "restart_empty_s": 1, "restart_full_s": 1}, "first_message": []}


class Recorded(Client):
    """A client that has sent three messages, at the times 0, 10 and 20."""

    def __init__(self, confirmed: list[float], received: list[tuple[int, float]]) -> None:
        super().__init__(0)
        self.sent = [0, 10, 20]
        self.confirmed = confirmed
        self.received = [(0, number, at) for number, at in received]

    def submit(self, body: bytes) -> None:
        raise AssertionError(BODY.unpack(body))

    def close(self) -> None:
        pass


def test_only_pauses_that_end_after_the_fault_count() -> None:
    result = outage_load.verdict([Recorded([9, 11, 24], [(0, 1), (1, 18), (2, 25)])], began=19)
    assert (result["send_s"], result["receive_s"]) == (4, 7)


@pytest.mark.parametrize(
    ("numbers", "wrong"), [([0, 1, 2], None), ([0, 2], "lost"), ([0, 1, 1, 2], "doubled"), ([1, 0, 2], "disordered")]
)
def test_a_wrong_delivery_fails_the_benchmark(numbers: list[int], wrong: str | None) -> None:
    result = outage_load.verdict([Recorded([1, 11, 21], [(number, 30) for number in numbers])], began=0)
    assert [result[key] for key in failover.WRONG] == [key == wrong for key in failover.WRONG]
    results = {**RESULTS, "outages": [{"fault": "kill", "system": failover.ROAMCAST, "rounds": [result]}]}
    assert failover.judge(results).passed == (wrong is None)
    assert ("FAILED" in failover.report(results)) == (wrong is not None)


def test_agents_are_measured_across_the_kill_of_a_station(tmp_path: Path) -> None:
    result = outage_roamcast.measure(tmp_path / "kill", "kill")
    assert result["messages"] >= 3 * 3 * outage_load.RATE
    assert result["send_s"] > 0 and result["receive_s"] > 0
    assert not any(result[key] for key in failover.WRONG)


def test_jetstream_is_measured_with_the_named_program(tmp_path: Path) -> None:
    real, program, starts = find_tool("nats-server"), tmp_path / "nats-server", tmp_path / "starts"
    program.write_text(f'#!/bin/sh\necho "$2" >> "{starts}"\nexec "{real}" "$@"\n')
    program.chmod(0o755)
    result = outage_jetstream.measure(tmp_path / "kill", "kill", str(program))
    assert result["messages"] > 0
    assert set(starts.read_text().split()) == {"n1.conf", "n2.conf", "n3.conf"}


def test_a_restarted_station_reports_its_hosts_ticks_and_memory(tmp_path: Path) -> None:
    group = StationGroup(tmp_path / "group", 2, [Placement("host", 0)])
    try:
        group.wait_linked()
        group.restart(0)
        station = group.stations[0]
        assert station.ask("log")["hosts"] == 1
        station.ask("ticks")
        group.wait_linked()
        group.config_set("settings/presence", "on")
        ticks = station.ask("ticks")
        assert ticks["count"] > 0 and ticks["longest_ms"] > 0
        assert station.ask("peak")["mib"] > 0
    finally:
        group.close()


def test_a_missing_nats_server_is_explained(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("shutil.which", lambda *_, **__: None)
    with pytest.raises(CommandFailed, match="apt install nats-server"):
        nats_server.version()
    assert "JetStream was not measured" in failover.report({**RESULTS, "outages": []})


def test_a_cluster_that_does_not_form_is_stopped_and_started_in_an_empty_directory(tmp_path):
    workdir, stopped = tmp_path / "nats", []

    def start(attempt):
        (workdir / "store").mkdir()
        attempt.callback(stopped.append, len(stopped))
        if not stopped:
            raise TimeoutError
        return "nodes"

    with ExitStack() as stack:
        assert nats_server.start_with_retries(stack, workdir, start) == "nodes"
        assert stopped == [0]
    assert stopped == [0, 1]
