"""Find the baseline servers and test tools, and unpack them from Debian packages into `.venv` if the system lacks them.

Unpacking needs no root and leaves the system alone, whereas installing would start a service. dev.py imports this
module before there is an environment, so it uses the standard library alone.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

NATS_SERVER = "nats-server"
NATS_VERSION_MIN = (2, 10)
"""The first version with the setting `sync_interval`."""
NEWER_RELEASE = "trixie"
"""The first Debian release that packages that version."""
OLDER_RELEASES = ("bookworm", "oldstable")
POSTGRES_PROGRAMS = ("postgres", "initdb", "psql", "pg_dump", "pg_basebackup")
PACKAGE_OF = {"promtool": "prometheus", "systemd-analyze": "systemd", **dict.fromkeys(POSTGRES_PROGRAMS, "postgresql")}
"""The packages of the programs that are not named after theirs."""
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"


def package_of(program: str) -> str:
    """Return the name of the package that has a program."""
    return PACKAGE_OF.get(program, program)


def unpacked(package: str) -> Path:
    """Return the directory into which a package is unpacked."""
    return Path(__file__).resolve().parents[2] / ".venv" / package


def find_server(program: str) -> str | None:
    """Return the path of a server or tool, or None. An unpacked one comes first."""
    root = unpacked(package_of(program))
    folders = [str(root / "usr/sbin"), str(root / "usr/bin"), os.environ.get("PATH", ""), "/usr/sbin"]
    if program in POSTGRES_PROGRAMS:  # Debian has a folder for each major version, and only wrappers on the path
        versions = [sorted(top.glob("usr/lib/postgresql/*/bin"), reverse=True) for top in (root, Path("/"))]
        folders[:0] = [str(folder) for found in versions for folder in found]
    return shutil.which(program, path=os.pathsep.join(folders))


def environment_for(program: str) -> dict[str, str]:
    """Return the environment in which a program finds the libraries that were unpacked with it."""
    root = unpacked(package_of(program))
    folders = sorted({str(file.parent) for lib in ("lib", "usr/lib") for file in (root / lib).rglob("*.so*")})
    return {**os.environ, "LD_LIBRARY_PATH": os.pathsep.join(folders)} if folders else dict(os.environ)


def nats_version(program: str) -> str | None:
    """Return a version such as `v2.10.27`, or None if `program` does not run or is not nats-server."""
    try:
        done = subprocess.run([program, "--version"], stdin=subprocess.DEVNULL, capture_output=True, timeout=30)
    except (OSError, subprocess.TimeoutExpired):
        return None
    found = re.match(rb"nats-server: (v\d+\.\d+[\w.-]*)", done.stdout)
    return found[1].decode() if found else None


def nats_is_at_least(program: str | None, minimum: tuple[int, int]) -> bool:
    """Return whether `program` is a nats-server of this major and minor version, or of a later one."""
    version = nats_version(program) if program else None
    return version is not None and tuple(map(int, re.findall(r"\d+", version)[:2])) >= minimum


def nats_can_sync(program: str | None) -> bool:
    """Return whether `program` is a nats-server that can sync each write to disk."""
    return nats_is_at_least(program, NATS_VERSION_MIN)


def provide(program: str, report: Callable[[str], None]) -> None:
    """Unpack a program that is missing, or a nats-server that is too old. Progress and failures go to `report`."""
    package = package_of(program)
    if shutil.which("apt-get") is None:
        return
    try:
        if package == NATS_SERVER and not nats_can_sync(find_server(package)) and (mirror := _older_debian_mirror()):
            report(f"unpacking {package} of Debian {NEWER_RELEASE} into .venv")
            _unpack_newer(package, mirror)
    except subprocess.CalledProcessError as error:
        report(f"cannot use {package} of Debian {NEWER_RELEASE}; name one with --nats-server.\n{error.stderr}")
    try:
        if find_server(program) is None:
            report(f"unpacking {package} into .venv")
            _unpack_current(package)
    except subprocess.CalledProcessError as error:
        report(f"cannot download {package}; run `apt-get update` as root, or install it.\n{error.stderr}")


def _unpack_current(package: str) -> None:
    """Unpack the package and its missing dependencies from the system's own sources."""
    with _scratch(package) as scratch:
        plan = _output(scratch, "apt-get", "install", "--simulate", "--no-install-recommends", package)
        packages = [line.split()[1] for line in plan.splitlines() if line.startswith("Inst ")]
        _output(scratch, "apt-get", "download", *packages)
        _extract(scratch)


def _older_debian_mirror() -> str | None:
    """Return the system's Debian mirror, if the system is one of `OLDER_RELEASES`."""
    targets = _output(None, "apt-get", "indextargets", "--no-release-info", "--format", "$(RELEASE) $(REPO_URI)")
    sources = (line.partition(" ") for line in targets.splitlines())
    return next((uri for release, _, uri in sources if release in OLDER_RELEASES and "debian" in uri), None)


def _unpack_newer(package: str, mirror: str) -> None:
    """Unpack the package from `NEWER_RELEASE`, with a private source list and state. apt checks the signatures."""
    with _scratch(package) as scratch:
        for folder in ("lists/partial", "cache", "parts"):
            (scratch / folder).mkdir(parents=True)
        (scratch / "sources.list").write_text(f"deb [signed-by={KEYRING}] {mirror} {NEWER_RELEASE} main\n")
        paths = {"Etc::SourceList": "sources.list", "Etc::SourceParts": "parts", "State::Lists": "lists"}
        lines = [f'Dir::{name} "{scratch / path}";' for name, path in {**paths, "Cache": "cache"}.items()]
        lines += [f"#clear APT::Update::{hook};" for hook in ("Pre-Invoke", "Post-Invoke", "Post-Invoke-Success")]
        (scratch / "apt.conf").write_text("\n".join(lines) + "\n")
        _output(scratch, "apt-get", "--config-file", "apt.conf", "update")
        _output(scratch, "apt-get", "--config-file", "apt.conf", "download", package)
        _extract(scratch)
        _output(scratch, f"unpacked/usr/sbin/{package}", "--version")  # fails if the system's libc is too old


@contextmanager
def _scratch(package: str) -> Iterator[Path]:
    """Yield a temporary directory. On success, its subdirectory `unpacked` becomes the package's directory."""
    target = unpacked(package)
    with tempfile.TemporaryDirectory(dir=target.parent) as scratch:
        yield Path(scratch)
        shutil.rmtree(target, ignore_errors=True)
        Path(scratch, "unpacked").rename(target)


def _extract(scratch: Path) -> None:
    for file in scratch.glob("*.deb"):
        _output(scratch, "dpkg-deb", "--extract", file.name, "unpacked")


def _output(folder: Path | None, *argv: str) -> str:
    return subprocess.run(argv, cwd=folder, capture_output=True, text=True, check=True).stdout
