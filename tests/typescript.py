"""Install and build the TypeScript agent once, for all tests and workers that need it."""

import fcntl
import functools
import hashlib
import shutil
import subprocess
from pathlib import Path

from tests.support.tools import find_tool

PACKAGE = Path(__file__).parents[1] / "mh_agent/typescript"


def npm(*arguments: str | Path, cwd: Path = PACKAGE) -> str:
    """Run npm, and return its standard output. A failure fails the test with all output."""
    done = subprocess.run(["npm", *arguments], cwd=cwd, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@functools.cache
def built() -> Path:
    """Return the package's folder, with `node_modules` and `dist` up to date. Without Node.js, see `find_tool`."""
    find_tool("node")
    find_tool("npm")
    with (PACKAGE / "package.json").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        _make("node_modules", [PACKAGE / "package-lock.json"], "ci", "--ignore-scripts", "--no-audit", "--no-fund")
        sources = [path for pattern in ("*.json", "scripts/*", "src/**/*.ts") for path in PACKAGE.glob(pattern)]
        _make("dist", sources, "run", "build")
    return PACKAGE


def _make(folder: str, sources: list[Path], *command: str) -> None:
    """Run the npm command, unless it has already made the folder from these sources."""
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in sorted(sources))).hexdigest()
    stamp = PACKAGE / "build" / f"{folder}.sha256"
    if not ((PACKAGE / folder).is_dir() and stamp.exists() and stamp.read_text() == digest):
        shutil.rmtree(PACKAGE / folder, ignore_errors=True)
        npm(*command)
        stamp.parent.mkdir(exist_ok=True)
        stamp.write_text(digest)
