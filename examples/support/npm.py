"""Build the TypeScript agent, and the examples that use it, when their sources have changed."""

from __future__ import annotations

import fcntl
import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from examples.support.commands import CommandFailed

AGENT: Final = Path(__file__).resolve().parents[2] / "mh_agent/typescript"


def build_agent() -> Path:
    """Build the TypeScript agent, and return it as one module."""
    bundle = AGENT / "dist/roamcast.min.js"
    build(AGENT, "the TypeScript agent", bundle, AGENT.glob("src/**/*.ts"))
    return bundle


def build(package: Path, name: str, output: Path, sources: Iterable[Path]) -> None:
    """Run the package's script `build`, unless `output` is newer than the sources. Raises CommandFailed."""
    lock = package / "package-lock.json"
    with (package / "package.json").open() as turn:
        # Examples that start together take turns, because `npm ci` deletes the modules that another build is reading.
        fcntl.flock(turn, fcntl.LOCK_EX)
        if _is_current(output, [lock, *sources]):
            return
        print(f"building {name} ...", flush=True)
        if not _is_current(package / "node_modules/.package-lock.json", [lock]):
            _npm(package, "ci", "--no-audit", "--no-fund")
        _npm(package, "run", "build")


def _is_current(output: Path, sources: Iterable[Path]) -> bool:
    return output.exists() and all(file.stat().st_mtime <= output.stat().st_mtime for file in sources)


def _npm(package: Path, *words: str) -> None:
    if (npm := shutil.which("npm")) is None:
        raise CommandFailed("npm is missing; install Node.js 26 or newer")
    done = subprocess.run([npm, *words], cwd=package, capture_output=True, text=True)
    if done.returncode:
        raise CommandFailed(f"npm {' '.join(words)} failed in {package}:\n{done.stdout}{done.stderr}")
