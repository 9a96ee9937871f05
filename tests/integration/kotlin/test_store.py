"""The Kotlin agent's file store, as the operating system sees it. StoreProcess.kt is the other half."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from examples.support.debian_packages import environment_for
from tests.support import jvm
from tests.support.kotlin import built
from tests.support.tools import MOUNT_NAMESPACE, find_tool, lacking


def store_process(*arguments: object) -> list[str]:
    return jvm.java(built().tests, "roamcast.store.StoreProcessKt", *arguments)


def test_a_full_volume_loses_nothing_that_was_saved(tmp_path):
    mount = f'mount -t tmpfs -o size=4m none "{tmp_path}"'
    enter = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c"]
    if not shutil.which("unshare") or subprocess.run([*enter, mount], capture_output=True).returncode:
        lacking(*MOUNT_NAMESPACE)
    assert jvm.run([*enter, f'{mount} && exec "$@"', "sh", *store_process("fill", tmp_path)]).endswith("fine\n")


@pytest.mark.long
def test_files_and_folders_are_synced_before_a_commit_returns(tmp_path):
    trace = tmp_path / "trace"
    strace = [
        find_tool("strace"),
        "-f",
        "--seccomp-bpf",
        "-y",
        "-e",
        "trace=write,fsync,/^(rename|unlink)",
        "-o",
        trace,
    ]
    jvm.run([*strace, *store_process("commit", tmp_path / "state")], **environment_for("strace"))

    def calls(text: str) -> list[str]:
        found = re.findall(rf'(write|fsync|rename|unlink).*?({re.escape(str(tmp_path))}[^">]*)', text)
        return [f"{call} {Path(path).relative_to(tmp_path)}" for call, path in found]

    committing, erasing = map(calls, trace.read_text().split('"committed'))
    file = "state/roamcast.records"
    assert committing == [
        "fsync .",
        *(f"{call} {file}.new" for call in ("write", "write", "fsync", "rename")),
        "fsync state",
        *(f"{call} {file}" for call in ("write", "fsync", "write")),
    ]
    assert erasing == [f"unlink {file}", "fsync state"]
