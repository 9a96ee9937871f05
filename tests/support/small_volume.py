"""Scripts that fill a private volume."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from tests.support.tools import MOUNT_NAMESPACE, lacking

ROOT = Path(__file__).parents[2]


def fill(volume: Path, keep_bytes: int = 0) -> Path:
    """Take all but `keep_bytes` of a volume with a file, and return that file."""
    assert shutil.disk_usage(volume).total <= 256 << 20, f"{volume} is not on a small volume of its own"
    filler = volume / "other"
    with suppress(OSError), filler.open("wb", buffering=0) as file:
        while True:
            file.write(bytes(4096))
    os.truncate(filler, filler.stat().st_size - keep_bytes)
    return filler


def run_on_small_volume(mount_point: Path, module: str, *options: str, size_mib: int = 24) -> None:
    """Run a module with the volume's path as its first argument, and check that it prints "fine"."""
    mount = f'mount -t tmpfs -o size={size_mib}m none "{mount_point}"'
    enter = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c"]
    if not shutil.which("unshare") or subprocess.run([*enter, mount], capture_output=True).returncode:
        lacking(*MOUNT_NAMESPACE)
    script = [*enter, f'{mount} && exec "$@"', "sh", sys.executable, "-m", module, str(mount_point), *options]
    run = subprocess.run(script, cwd=ROOT, capture_output=True, text=True, timeout=300)
    assert run.stdout == "fine\n", run.stderr
