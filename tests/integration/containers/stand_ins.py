"""Stand-ins for the images `python:3.15-slim` and `postgres:17`, so that the tests need no image registry.

Both are one Debian 13 system with its own PostgreSQL 17, and Python 3.15 from conda-forge. The system's own Python 3.13
serves the Dockerfile of 0.6.0. The parts are fetched once, and kept in `CACHE`.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from configparser import ConfigParser
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "roamcast-containers"
RECIPES = Path(__file__).with_name("images")
PYTHON = "3.15"
IMAGES = {
    "released-python": "docker.io/library/python:3.13-slim",
    "python": f"docker.io/library/python:{PYTHON}-slim",
    "postgres": "docker.io/library/postgres:17",
}
"""By their stage in the recipe."""
PACKAGES = "python3,python3-venv,python-is-python3,perl,postgresql-17"


@contextmanager
def _cache_lock() -> Iterator[None]:
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@_cache_lock()
def system_archive(debootstrap: str) -> Path:
    """Return a tar file of the Debian system."""
    archive = CACHE / "trixie.tar"
    if not archive.exists():
        with tempfile.TemporaryDirectory(dir=CACHE) as draft:
            isolated = ["unshare", "--mount", "--pid", "--kill-child"]  # leaves no mount and no process behind
            options = ["--variant=minbase", f"--include={PACKAGES}"]
            subprocess.run([*isolated, debootstrap, *options, "trixie", f"{draft}/root"], check=True)
            unused = [f"--exclude=./{path}/*" for path in ("dev", "var/cache/apt", "var/lib/postgresql")]
            subprocess.run(["tar", "-C", f"{draft}/root", *unused, "-cf", f"{draft}/tar", "."], check=True)
            Path(draft, "tar").rename(archive)
    return archive


@_cache_lock()
def python(micromamba: str) -> Path:
    """Return a folder that holds Python for `/usr/local`."""
    folder = CACHE / f"python-{PYTHON}"
    if not folder.exists():
        with tempfile.TemporaryDirectory(dir=CACHE) as draft:
            options = ["-qy", "-p", f"{draft}/env", "--relocate-prefix", "/usr/local", "-c", "conda-forge"]
            subprocess.run([micromamba, "create", *options, f"python={PYTHON}"], check=True)
            Path(draft, "env").rename(folder)
    return folder


@_cache_lock()
def wheels(source: Path) -> Path:
    """Return a folder with the wheels that the Dockerfile of the checkout `source` installs."""
    setup = ConfigParser()
    setup.read(source / "setup.cfg")
    text = f"setuptools\n{setup['options']['install_requires']}\n{setup['options.extras_require']['backend']}"
    constraints = source / "constraints.txt"
    version = re.findall(r"FROM python:([\d.]+)", (source / "examples/deploy/Dockerfile").read_text())[0]
    folder = CACHE / f"wheels-{version}-{hashlib.sha256(text.encode() + constraints.read_bytes()).hexdigest()[:12]}"
    if not folder.exists():
        draft = CACHE / "wheels-draft"
        shutil.rmtree(draft, ignore_errors=True)
        options = ["--quiet", f"--python-version={version}", "--only-binary=:all:", "-c", constraints, "--dest", draft]
        subprocess.run([sys.executable, "-m", "pip", "download", *options, *filter(None, text.split("\n"))], check=True)
        draft.rename(folder)
    return folder
