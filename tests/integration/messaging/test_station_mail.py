"""Station mail is delivered exactly once and in causal order despite kills, as the delivery logs show."""

from __future__ import annotations

import base64
import json
import signal
import subprocess
import threading
import time
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import Any

import pytest

from examples.support.cluster import Cluster
from roamcast.middleware.model.delivery_log import ARRIVED, POSTED
from roamcast.mss_station.system.control import ControlError, ask
from roamcast.transport.segment.reader import read_segment
from tests.support.forking import ForkedProcess, run_forked
from tests.support.harness import until

Name = tuple[int, int]
"""The id of a mail: (the sender's slot, its number)."""


class Logs:
    """The station mail events in the stations' delivery logs."""

    def __init__(self, cluster: Cluster) -> None:
        self.to: dict[Name, int] = {}
        self.behind: dict[Name, int] = {}
        """The position up to which the sender had been delivered mail when it sent this one."""
        self.headers: dict[Name, dict[int, int]] = {}
        """The vector timestamp in each mail's header, as logged."""
        self.arrived: dict[int, list[Name]] = {}
        for station in cluster.stations:
            self.arrived[station.slot] = []
            vector: dict[int, int] = {}
            for file in sorted((station.directory / "logs").glob("*.rclog")):
                segment = read_segment(file.read_bytes())
                assert segment.status in ("closed", "open"), (file, segment.reason)
                self._posted(station.slot, segment.columns(POSTED), vector)
                columns = segment.columns(ARRIVED)
                if columns:
                    at = self.arrived[station.slot]
                    assert list(columns["position"]) == list(range(len(at) + 1, len(at) + 1 + len(columns["seq"])))
                    at += zip(columns["slot"], columns["number"], strict=True)

    def _posted(self, slot: int, columns: Any, vector: dict[int, int]) -> None:
        changes = iter(columns["vector"] if columns else ())
        for i in range(len(columns["seq"]) if columns else 0):
            name = (slot, columns["number"][i])
            assert name not in self.to, "a number is assigned once"
            self.to[name], self.behind[name] = columns["addressee"][i], columns["after"][i]
            pairs = [next(changes) for _ in range(columns["vector_len"][i])]
            vector |= dict(zip(pairs[::2], pairs[1::2], strict=True))
            if self.to[name] != slot:
                self.headers[name] = dict(vector)

    def check(self) -> None:
        """Assert exactly-once delivery in causal order, without trusting any timestamp."""
        delivered = [name for names in self.arrived.values() for name in names]
        assert len(delivered) == len(set(delivered)), "delivered twice"
        assert set(delivered) == set(self.to), f"lost: {sorted(set(self.to) - set(delivered))[:5]}"
        assert all(self.to[name] == slot for slot, names in self.arrived.items() for name in names)
        past: dict[Name, dict[int, int]] = {}
        for name in sorted(self.to):
            self._past(name, past)
        for slot, names in self.arrived.items():
            missing = {sender: sorted(n for k, n in names if k == sender) for sender in self.arrived}
            for name in names:
                late = [(k, n) for k, n in past[name].items() if missing[k] and missing[k][0] <= n]
                assert not late, f"{name} was delivered at {slot} before mail of {late}"
                missing[name[0]].remove(name[1])
        for name, vector in self.headers.items():
            known = {slot: count for slot, count in past[name].items() if slot != name[0]}
            assert vector == known, f"the header of {name} counts {vector}, its sender had {known}"

    def _past(self, name: Name, past: dict[Name, dict[int, int]]) -> dict[int, int]:
        """Return, per sender, the highest number that happened before this mail, derived from the deliveries alone."""
        todo = [name]
        while todo:
            slot, number = todo[-1]
            needs = [(slot, number - 1)] if number > 1 else []
            known = self.behind[slot, number - 1] if number > 1 else 0
            needs += self.arrived[slot][known : self.behind[slot, number]]
            if missing := [each for each in needs if each not in past]:
                todo += missing
                continue
            merged: dict[int, int] = {}
            for each in needs:
                for other, count in {**past[each], each[0]: each[1]}.items():
                    merged[other] = max(count, merged.get(other, 0))
            past[todo.pop()] = merged
        return past[name]


class Traffic:
    """Threads that send mail between random stations, whether those are running or not."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        self._cluster = cluster
        self._stop = threading.Event()
        self.accepted: set[Name] = set()
        self._threads = [
            threading.Thread(target=self._send, args=(station, Random(f"{seed} {station.id}")))
            for station in cluster.stations
            for _ in range(2)
        ]
        for thread in self._threads:
            thread.start()

    def _send(self, station: Any, rng: Random) -> None:
        while not self._stop.wait(0.05):
            to, body = rng.choice(self._cluster.stations).id, base64.b64encode(rng.randbytes(40)).decode()
            try:
                answer = ask(station.directory, {"command": "message", "to": to, "body": body, "wait": 5})
            except ControlError, ValueError:  # the station was killed, and may have accepted the mail
                continue
            if answer["ok"]:
                self.accepted.add((station.slot, answer["number"]))

    def stop(self) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()


def settled(cluster: Cluster) -> bool:
    """Return whether all mail has reached its destination."""
    reports = [(station.status() or {}).get("mail") for station in cluster.stations]
    return all(mail is not None and not mail["waiting"] and not mail["held"]["mails"] for mail in reports)


@pytest.mark.quick
def test_killed_stations_neither_lose_nor_duplicate_nor_reorder_mail(tmp_path: Path, seed: int) -> None:
    rng = Random(seed)
    with Cluster(tmp_path, 3, proxies=False) as cluster, ExitStack() as cleanup:
        traffic = Traffic(cluster, seed)
        cleanup.callback(traffic.stop)
        for round in range(5):
            time.sleep(rng.uniform(0.2, 0.5))
            victim = rng.choice(cluster.stations)
            if round % 2:
                victim.kill()
            else:
                victim.stop()
                victim.spawn_dying(f"{rng.choice(('before-commit', 'after-commit'))}:{rng.randint(3, 40)}")
                assert victim.wait_end() == -9, victim.output()[-2_000:]
            time.sleep(rng.uniform(0.0, 0.4))
            victim.start()
        until(lambda: len(traffic.accepted) > 100, "more than 100 mails are accepted")
        traffic.stop()
        until(lambda: settled(cluster), "all mail is delivered")
        reports = {station.slot: printed(station.directory) for station in cluster.stations}
        for station in cluster.stations:
            assert station.stop() == 0
    logs = Logs(cluster)
    logs.check()
    assert reports == logs.arrived, "the command prints what was delivered, in that order"
    assert traffic.accepted <= set(logs.to) and len(traffic.accepted) > 100
    print(f"seed {seed}: {len(logs.to)} mails, {len(traffic.accepted)} accepted")


def printed(directory: Path) -> list[Name]:
    """Return the mail that ``mss-station messages`` prints in two runs, the first of which is stopped by SIGTERM."""
    lines: list[str] = []
    command = ["mss-station", "mail", "read", str(directory), "--follow", "--json"]
    reading = ForkedProcess(command, stdout=subprocess.PIPE, text=True)
    with reading.stdout:
        lines.append(reading.stdout.readline())
        reading.send_signal(signal.SIGTERM)
        lines += reading.stdout.readlines()
        assert reading.wait(60) == 0
    done = run_forked("mss-station", "mail", "read", directory, "--json")
    assert done.returncode == 0, done.stderr
    mails = [json.loads(line) for line in [*lines, *done.stdout.splitlines()]]
    assert [mail["position"] for mail in mails] == list(range(1, len(mails) + 1))
    return [(int(mail["sender"][1:]), mail["number"]) for mail in mails]
