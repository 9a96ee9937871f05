"""Start, watch and stop the HTTP API and the bridge beside the station of `mss-station dev`."""

from __future__ import annotations

import argparse
import signal
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from contextlib import ExitStack, closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import TYPE_CHECKING, Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.cli.bridge import VARIABLE
from roamcast.mss_station.cli.dev_child import Child
from roamcast.mss_station.setup import development_backend as files
from roamcast.mss_station.station import Station
from roamcast.mss_station.system.ports import LOOPBACK

if TYPE_CHECKING:
    from roamcast.mss_station.backend.dev_database import CheckedDatabase

POLL_S: Final = 0.05
START_S: Final = 60.0
INBOX_LIMITS: Final = ("--inbox-max=1000000", "--inbox-bytes-max=1GiB")
"""The limits that the manual advises for open sign-up."""


class _Stopped(Exception):
    """The command was asked to stop, or its station has ended."""


class Backend:
    """The child processes of a development backend. A thread runs them, and stops the station when they end."""

    def __init__(self, options: argparse.Namespace, relay: str, database: CheckedDatabase | None) -> None:
        self._options = options
        self._directory: Path = options.dir.absolute()
        self._relay = relay
        self._database = database
        self._children: list[Child] = []
        self._is_stopping = False
        self._outcome: Future[None] | None = None

    def start(self, station: Station, stop_signals: Iterable[int], on_ready: Callable[[str], None]) -> None:
        """Start the children once `station` is ready. `on_ready` gets the API's URL when all are."""
        for number in stop_signals:
            signal.signal(number, self._stop)
        outcome: Future[None] = Future()
        self._outcome = outcome

        def work() -> None:
            try:
                self._run(station, on_ready)
            except _Stopped:
                outcome.set_result(None)
            except BaseException as error:
                outcome.set_exception(error)
            station.stop()

        threading.Thread(target=work, name="roamcast-dev", daemon=True).start()

    def close(self) -> None:
        """Stop the children, and wait for their end. Raises the error that has ended them earlier, if any."""
        self._stop()
        if self._outcome is not None:
            self._outcome.result()

    def _stop(self, *_: object) -> None:
        self._is_stopping = True

    def _run(self, station: Station, on_ready: Callable[[str], None]) -> None:
        with ExitStack() as stack:
            while not station.ready.is_set():
                self._pause()
            token = files.login_token(self._directory)
            if self._database is not None:
                files.write_hold_token(self._directory)
            port = files.api_port(self._directory, self._options.api or 0, stack)
            api = f"http://{LOOPBACK}:{port}"
            url = None if self._database is None else self._database.url
            self._await(stack.enter_context(closing(self._api(port))), lambda: _answers(port))
            if url is not None:  # only now, because the bridge warns of an API that does not answer
                self._await(stack.enter_context(closing(self._bridge(url, api))))
            files.write_environment(self._directory, api, token, self._relay, url, self._options.schema)
            on_ready(api)
            while True:
                self._pause()

    def _api(self, port: int) -> Child:
        arguments = ["api", str(self._directory), f"--listen={LOOPBACK}:{port}"]
        arguments.append(f"--token-file={self._directory / files.TOKEN_FILE}")
        return Child("HTTP API", arguments, "started", {})

    def _bridge(self, url: str, api: str) -> Child:
        options = self._options
        arguments = ["bridge", str(self._directory / files.CREDENTIAL_FILE), f"--schema={options.schema}"]
        arguments += [f"--hold-api={api}", f"--hold-token-file={self._directory / files.HOLD_TOKEN_FILE}"]
        arguments += [*INBOX_LIMITS, *(f"--subscribe={topic}" for topic in options.subscribe)]
        if options.take_over:
            arguments.append("--take-over")
        return Child("bridge", arguments, "attached", {VARIABLE: url})

    def _await(self, child: Child, answers: Callable[[], bool] = lambda: True) -> None:
        """Watch `child` from now on, and wait until it is ready."""
        self._children.append(child)
        deadline = time.monotonic() + START_S
        while not (child.is_ready and answers()):
            if time.monotonic() > deadline:
                raise Error(
                    f"the {child.name} is not ready after {START_S:g} s ({child.last_event}); "
                    "run the command again with --log-level info to see its log"
                )
            self._pause()

    def _pause(self) -> None:
        """Wait briefly. Raises _Stopped, or Error if a child has ended."""
        time.sleep(POLL_S)
        if self._is_stopping:
            raise _Stopped
        for child in self._children:
            if (failure := child.failure()) is not None:
                raise Error(failure)


def _answers(port: int) -> bool:
    with closing(HTTPConnection(LOOPBACK, port, timeout=1)) as connection:
        try:
            connection.request("GET", "/healthz")
            return connection.getresponse().status == HTTPStatus.OK
        except OSError, HTTPException:
            return False
