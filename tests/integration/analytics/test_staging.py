"""Cleanup of the staging directory after a run has died."""

import subprocess
import sys
from pathlib import Path

from roamcast.analytics.engines.staging import Staging

DIES = """
import os, sys
from roamcast.analytics.engines.staging import Staging
staging = Staging(sys.argv[1])
(staging.path / "thing").touch()
os._exit(9)
"""


def test_a_new_run_removes_the_files_of_dead_runs_only(tmp_path: Path) -> None:
    alive = Staging(str(tmp_path))
    (alive.path / "thing").touch()
    assert alive.path.stat().st_mode & 0o777 == 0o700
    (tmp_path / "other").mkdir()
    subprocess.run([sys.executable, "-c", DIES, str(tmp_path)], check=False)
    assert len(list(tmp_path.iterdir())) == 5
    third = Staging(str(tmp_path))
    third.close()
    assert (alive.path / "thing").exists() and len(list(tmp_path.iterdir())) == 3
    alive.close()
    assert [path.name for path in tmp_path.iterdir()] == ["other"]
