"""A private PostgreSQL server on loopback, for tests, benchmarks and examples. It syncs its commits."""

from __future__ import annotations

import itertools
import os
import pwd
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any, Self

import psycopg

from examples.support.commands import CommandFailed
from examples.support.debian_packages import environment_for, find_server, package_of, unpacked
from examples.support.orphans import end_with_parent
from roamcast.mss_station.system.ports import LOOPBACK, ReservedPort
from roamcast.mss_station.testing import wait_for

USER = "app"
PASSWORD = "correct-horse-7"
START_S = 300
"""A crash recovery syncs over a thousand files one by one, which is slow while others use the disk."""


class Postgres:
    """A server that runs during a `with` block. Root runs it as `nobody`, because PostgreSQL refuses root.

    With a `primary`, it is a streaming replica of that server. With a `home`, it keeps its files there between runs.
    """

    def __init__(self, primary: Postgres | None = None, *, home: Path | None = None, password: str = PASSWORD) -> None:
        if find_server("postgres") is None:
            raise CommandFailed("PostgreSQL is missing; on Debian, install the package postgresql")
        self._primary = primary
        self._password = password
        self._is_lasting = home is not None
        self._cleanup = ExitStack()
        self._numbers = itertools.count(1)
        self._process: subprocess.Popen[bytes] | None = None
        self._account: dict[str, Any] = {}
        self.home = home or Path(self._cleanup.enter_context(tempfile.TemporaryDirectory(prefix="roamcast-postgres-")))
        self.home.mkdir(mode=0o700, exist_ok=True)
        self.data = self.home / "data"
        self.port = self._cleanup.enter_context(closing(ReservedPort())).number
        self._cleanup.callback(self.kill)
        if os.geteuid() == 0:
            nobody = pwd.getpwnam("nobody")
            self._account = {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
            os.chown(self.home, nobody.pw_uid, nobody.pw_gid)

    def __enter__(self) -> Self:
        try:
            if self.data.exists():
                self.start()
            elif self._primary is None:
                (password := self.home / "password").write_text(self._password)
                password.chmod(0o644)
                self._create("initdb", "-Upostgres", "--locale=C", "-EUTF8", "--auth=password", f"--pwfile={password}")
                self.administer(f"CREATE ROLE {USER} LOGIN PASSWORD '{self._password}'")
            else:
                source = self._primary.url("postgres", "postgres")
                self._create("pg_basebackup", "--write-recovery-conf", "--checkpoint=fast", f"--dbname={source}")
        except BaseException:
            self._cleanup.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._cleanup.close()

    def _create(self, program: str, *options: str) -> None:
        if self.spawn(program, ["-D", self.data, "--no-sync", *options]).wait():
            raise CommandFailed(f"{program} failed:\n{self.output()}")
        self.start()

    def spawn(self, program: str, arguments: Sequence[object]) -> subprocess.Popen[bytes]:
        """Start a program under the server's account. On Linux it ends with the calling thread."""
        path, environment = str(find_server(program)), environment_for(program)
        root = unpacked(package_of(program))
        if self._account and Path(path).is_relative_to(root):  # the checkout may be closed to that account
            if not (copy := self.home / root.name).exists():
                shutil.copytree(root, copy, symlinks=True, ignore=shutil.ignore_patterns("*LLVM*", "libz3*", "doc"))
            path = path.replace(str(root), str(copy))
            environment["LD_LIBRARY_PATH"] = environment.get("LD_LIBRARY_PATH", "").replace(str(root), str(copy))
        with (self.home / "log").open("ab") as log:
            return subprocess.Popen(
                [path, *map(str, arguments)],
                cwd=self.home,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=self._is_lasting,  # Ctrl-C must not stop it before its clients
                preexec_fn=end_with_parent(signal.SIGQUIT),
                **self._account,
            )

    def start(self) -> None:
        """Start the server, and wait until it has recovered."""
        settings = [f"listen_addresses={LOOPBACK}", f"port={self.port}", "unix_socket_directories=", "jit=off"]
        process = self._process = self.spawn("postgres", ["-D", self.data, *(f"--{each}" for each in settings)])

        def answers() -> bool:
            if process.poll() is not None:
                raise CommandFailed(f"PostgreSQL has exited:\n{self.output()}")
            with suppress(psycopg.OperationalError):
                self.administer("SELECT 1")
                return True
            return False

        wait_for(answers, "PostgreSQL to start", START_S)

    def stop(self) -> None:
        """Shut the server down after a checkpoint, so that its next start is quick."""
        if self._process is not None:
            self._process.send_signal(signal.SIGINT)
            self._process.wait()

    def kill(self) -> None:
        """End all of the server's processes at once, without a checkpoint. The next start is a crash recovery."""
        if self._process is not None:
            self._process.send_signal(signal.SIGQUIT)
            self._process.wait()

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Keep all of the server's processes from running. Its kernel still acknowledges data and connections."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)
        listing = subprocess.check_output(["ps", "-A", "-o", "pid=", "-o", "ppid="], text=True)
        children = [
            int(pid) for pid, parent in map(str.split, listing.splitlines()) if int(parent) == self._process.pid
        ]
        with ExitStack() as thaw:
            for pid in (self._process.pid, *children):
                os.kill(pid, signal.SIGSTOP)
                thaw.callback(os.kill, pid, signal.SIGCONT)
            yield

    def output(self) -> str:
        """Return the end of the log."""
        return (self.home / "log").read_text(errors="replace")[-4_000:]

    def url(self, database: str, user: str = USER) -> str:
        """Return the URL of a database, with the password."""
        return f"postgresql://{user}:{self._password}@{LOOPBACK}:{self.port}/{database}"

    def administer(self, statement: str) -> None:
        """Run a statement as the superuser."""
        with psycopg.connect(self.url("postgres", "postgres"), autocommit=True) as connection:
            connection.execute(statement)

    def provide_database(self, name: str) -> str:
        """Create the database unless it exists, and return its URL."""
        with suppress(psycopg.errors.DuplicateDatabase):
            self.administer(f"CREATE DATABASE {name} OWNER {USER}")
        return self.url(name)

    def create_database(self, options: str = "") -> str:
        """Create a database whose owner is no superuser, and return its URL."""
        name = f"db{next(self._numbers)}"
        self.administer(f"CREATE DATABASE {name} OWNER {USER} {options}")
        return self.url(name)
