"""Messages flow while every station has a slow disk, or is short of CPU."""

import signal
import threading
from contextlib import contextmanager

import pytest

from examples.support.cluster import Cluster
from tests.conformance.scene import ADMISSION, Scene
from tests.support import machine_faults

PATIENCE_S = 240


@contextmanager
def slow_disks(group, seconds):
    try:
        for station in group.stations:
            machine_faults.slow_disk(station, seconds)
        yield
    finally:
        for station in group.stations:
            machine_faults.slow_disk(station, 0)


@contextmanager
def short_of_cpu(group, seconds):
    """Let the stations run in turn for 0.1 s, each once in about this time."""
    over = threading.Event()

    def signal_all(number):
        for station in group.stations:
            station.process.send_signal(number)

    def share():
        while not over.is_set():
            for station in group.stations:
                over.wait(seconds / len(group.stations))
                station.process.send_signal(signal.SIGCONT)
                over.wait(0.1)
                station.process.send_signal(signal.SIGSTOP)

    signal_all(signal.SIGSTOP)
    (thread := threading.Thread(target=share)).start()
    try:
        yield
    finally:
        over.set()
        thread.join()
        signal_all(signal.SIGCONT)


@pytest.mark.long
@pytest.mark.parametrize(
    ("stations", "fault", "seconds"), [(3, slow_disks, 4), (2, slow_disks, 4), (1, slow_disks, 4), (3, short_of_cpu, 4)]
)
def test_receipts_and_deliveries_keep_coming(launcher, tmp_path, stations, fault, seconds):
    with (
        Cluster(tmp_path / "group", stations, relay=True, settings=ADMISSION, launch=machine_faults.launch) as group,
        Scene(group, launcher, tmp_path) as scene,
    ):
        asker, answerer = scene.host("s1"), scene.host(f"s{stations}")
        asker.timeout_s = answerer.timeout_s = PATIENCE_S
        with fault(group, seconds):
            question = asker.send(answerer, "question")
            answerer.expect("message", body="question")
            answer = answerer.send(asker, "answer")
            asker.reaches(question)
            answerer.reaches(answer)
            assert asker.bodies_through("answer") == ["answer"]
            assert answerer.bodies_through("question") == ["question"]
