"""The Kotlin agent's public interface against real stations, a relay and a file that cannot grow."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from roamcast.mss_station.testing import LocalGroup
from tests.support import jvm, kotlin

pytestmark = pytest.mark.full

HOSTS = "server asker van map source screen office phone ada bob eve twice revoked"


@pytest.fixture(scope="module")
def group() -> Iterator[LocalGroup]:
    kotlin.built()
    with LocalGroup(2, topics=["pos"], settings={"presence": "on"}, relay=True, proxies=False) as started:
        yield started


def test_the_interface_works_with_real_stations(group: LocalGroup, tmp_path: Path) -> None:
    group.enrol(HOSTS.split(), "s1")
    for name in HOSTS.split():
        shutil.copy(group.credential(name), tmp_path / name)
    group.admin.hosts.revoke("revoked")
    group.sync()
    kotlin.junit("--select-class=roamcast.agent.StationTest", CREDENTIALS=str(tmp_path))


def test_a_failed_write_loses_no_saved_message(group: LocalGroup, tmp_path: Path) -> None:
    archive = group.agent("archive")
    program = jvm.java(kotlin.built().tests, "roamcast.agent.FullDisk", group.credential("filler"), tmp_path)
    output = jvm.run(["sh", "-c", 'ulimit -f 2000 && exec "$@"', "sh", *program])
    saved = re.findall(r"saved (\d+)", output)
    assert saved
    assert "free some space and open it again" in output
    jvm.run([*program, "recover"])
    with archive.reader():
        assert [archive.receive(timeout=60).text.strip() for _ in range(len(saved) + 1)] == [*saved, "end"]
