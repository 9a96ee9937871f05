"""The source of earlier versions, from the git history."""

from __future__ import annotations

import io
import subprocess
import tarfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def export(commit: str, target: Path) -> Path:
    """Make the packages of a commit importable from `target`.

    Raises:
        subprocess.CalledProcessError: This copy of the source lacks the commit.
    """
    command = ["git", "archive", "--prefix=roamcast/", commit]
    archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(archive)) as content:
        content.extractall(target)
    return prefer_to_installed(target)


def prefer_to_installed(folder: Path) -> Path:
    """Let the package `roamcast` in `folder` hide the installed one, and return the folder.

    It has no `__init__.py` of its own, and a namespace package loses to a regular one anywhere on the path.
    """
    (folder / "roamcast" / "__init__.py").touch()
    return folder
