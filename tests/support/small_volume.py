"""Scripts that fill a private volume."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.tools import MOUNT_NAMESPACE, lacking

ROOT = Path(__file__).parents[2]


def run_on_small_volume(mount_point: Path, module: str, *options: str, size_mib: int = 24) -> None:
    """Run a module with the volume's path as its first argument, and check that it prints "fine"."""
    mount = f'mount -t tmpfs -o size={size_mib}m none "{mount_point}"'
    enter = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c"]
    if not shutil.which("unshare") or subprocess.run([*enter, mount], capture_output=True).returncode:
        lacking(*MOUNT_NAMESPACE)
    script = [*enter, f'{mount} && exec "$@"', "sh", sys.executable, "-m", module, str(mount_point), *options]
    run = subprocess.run(script, cwd=ROOT, capture_output=True, text=True, timeout=120)
    assert run.stdout == "fine\n", run.stderr
