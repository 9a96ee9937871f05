"""A query over a table never meets an unfinished file, also after a run was killed."""

from __future__ import annotations

import errno
import os
import signal
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from roamcast.analytics.storage.directory import DirectoryOutput

PARTITION = "warehouse/deliveries/day=2027-01-15"

KILLED_RUN = f"""
import os, pathlib, signal, sys
from roamcast.analytics.storage.directory import DirectoryOutput
out, moment = sys.argv[1:]
def kill_at_the_moment(event, arguments):
    if event == moment and (event != "os.rename" or str(arguments[1]).endswith("{PARTITION}")):
        os.kill(os.getpid(), signal.SIGKILL)
sys.addaudithook(kill_at_the_moment)
with DirectoryOutput(pathlib.Path(out)).replacing("{PARTITION}", "killed") as create, create("part.parquet") as file:
    sys.audit("writing")
    file.write(b"new")
"""


def write(out: Path, content: bytes) -> None:
    output = DirectoryOutput(out)
    with output.locked(), output.replacing(PARTITION, "run") as create, create("part.parquet") as file:
        file.write(content)


def files(folder: Path) -> dict[Path, bytes]:
    return {path.parent: path.read_bytes() for path in folder.rglob("*.parquet")}


@pytest.mark.parametrize(("moment", "kept"), [("writing", b"old"), ("os.rename", b"old"), ("shutil.rmtree", b"new")])
def test_a_killed_run_leaves_nothing_in_the_warehouse(tmp_path: Path, moment: str, kept: bytes) -> None:
    write(tmp_path, b"old")
    assert subprocess.call([sys.executable, "-c", KILLED_RUN, tmp_path, moment]) == -signal.SIGKILL
    assert files(tmp_path / "warehouse").keys() <= {tmp_path / PARTITION}
    with DirectoryOutput(tmp_path).locked():
        assert files(tmp_path) == {tmp_path / PARTITION: kept}


def test_what_a_killed_run_of_a_release_left_inside_a_table_is_recovered(tmp_path: Path) -> None:
    for suffix in ("old", "part"):
        (folder := tmp_path / f"warehouse/deliveries/.day=2027-01-15.run.{suffix}").mkdir(parents=True)
        (folder / "part.parquet").write_text(suffix)
    with DirectoryOutput(tmp_path).locked():
        assert files(tmp_path) == {tmp_path / PARTITION: b"old"}


@pytest.mark.skipif(sys.platform != "linux", reason="other systems pass a folder's group on without that bit")
def test_the_files_of_tasks_inherit_the_group_of_their_table(tmp_path: Path) -> None:
    (tmp_path / "warehouse").mkdir()
    (tmp_path / "warehouse").chmod(0o750 | stat.S_ISGID)
    with DirectoryOutput(tmp_path).replacing(PARTITION, "run") as create, create.remote().create("part") as file:
        assert Path(file.name).parent.stat().st_mode & stat.S_ISGID


def test_other_users_cannot_read_a_table(tmp_path: Path) -> None:
    mask = os.umask(0o022)
    try:
        write(tmp_path, b"who wrote to whom")
    finally:
        os.umask(mask)
    assert stat.S_IMODE((tmp_path / PARTITION).stat().st_mode) == 0o750


def test_the_warehouse_may_be_a_file_system_of_its_own(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    rename, mount = os.rename, tmp_path / "warehouse"

    def rename_within_a_mount(source: Path, target: Path) -> None:
        if source.is_relative_to(mount) != target.is_relative_to(mount):
            raise OSError(errno.EXDEV, "Invalid cross-device link")
        assert files(mount / "deliveries").keys() <= {tmp_path / PARTITION}
        rename(source, target)

    monkeypatch.setattr(os, "rename", rename_within_a_mount)
    write(tmp_path, b"old")
    write(tmp_path, b"new")
    assert files(tmp_path) == {tmp_path / PARTITION: b"new"}
