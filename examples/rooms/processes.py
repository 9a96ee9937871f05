"""The folder, the database and the child processes of `dev.py rooms`. The app itself needs nothing from here."""

from __future__ import annotations

import fcntl
import os
import secrets
import signal
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, Self

from examples.support.commands import CommandFailed
from examples.support.orphans import end_with_parent
from examples.support.postgres import Postgres

FOLDER: Final = Path(__file__).resolve().parents[2] / ".rooms"
FOLDER_OF_ROOT: Final = Path("/var/tmp/roamcast-rooms")
"""PostgreSQL refuses to run as root, and its account may be unable to enter the checkout."""
RESTART_S: Final = 2
STOP_S: Final = 20


@contextmanager
def state_folder(named: Path | None) -> Iterator[Path]:
    """Create the folder for the station and the database, and keep other runs out of it. Raises CommandFailed."""
    folder = (named or (FOLDER_OF_ROOT if os.geteuid() == 0 else FOLDER)).absolute()
    folder.mkdir(mode=0o711, parents=True, exist_ok=True)
    if folder.lstat().st_uid != os.geteuid():
        raise CommandFailed(f"{folder} belongs to another user; choose another folder with --dir")
    with (folder / "lock").open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise CommandFailed(f"another run uses {folder}; stop it, or choose another folder with --dir") from None
        yield folder


@contextmanager
def own_database(home: Path) -> Iterator[str]:
    """Run a PostgreSQL server whose files stay in `home`, and yield the URL of its database."""
    (password := home.with_suffix(".password")).touch(0o600)
    if not password.read_text():
        password.write_text(secrets.token_hex(16))
    with Postgres(home=home, password=password.read_text()) as server:
        try:
            yield server.provide_database("rooms")
        finally:
            server.stop()


class Process:
    """A child process that runs during a `with` block. It writes to the terminal, except its stdout if `is_read`."""

    def __init__(self, name: str, command: Sequence[object], variables: Mapping[str, str], is_read: bool) -> None:
        self._name = name
        self._is_read = is_read
        self._command = [str(word) for word in command]
        self._environment = {**os.environ, **variables}
        self._start()

    def _start(self) -> None:
        self._started_at = time.monotonic()
        self._process = subprocess.Popen(
            self._command,
            env=self._environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE if self._is_read else None,
            text=True,
            start_new_session=True,  # Ctrl-C reaches only the parent, which stops its children in order
            preexec_fn=end_with_parent(signal.SIGTERM),
        )
        self.pid = self._process.pid

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with self._process as process:
            process.terminate()
            with suppress(subprocess.TimeoutExpired):
                process.wait(STOP_S)
            process.kill()

    def wait_for_line(self, start: str) -> None:
        """Wait until the process prints a line with this start. Raises CommandFailed if it ends first."""
        if not any(line.startswith(start) for line in self._process.stdout or []):
            self._process.wait()
            self.check()

    def check(self) -> None:
        """Raise CommandFailed if the process has ended."""
        if self._process.poll() is not None:
            raise CommandFailed(f"{self._name} has ended with the code {self._process.returncode}")

    def restart_if_ended(self) -> None:
        """Start the process again, as a supervisor would, but not at once after a failed start."""
        if self._process.poll() is not None and time.monotonic() > self._started_at + RESTART_S:
            self._start()
            print(f"{self._name} has ended, and runs again as process {self.pid}", flush=True)
