"""`mss-station run`: the station process."""

from __future__ import annotations

import argparse
import gc
import itertools
import logging
import os
import signal
import sys
import time
from typing import Final

from roamcast.middleware.errors import Error, InvariantError, LocalProtocolError, RemoteProtocolError
from roamcast.mss_station.cli.arguments import Commands, add_command
from roamcast.mss_station.cli.output import ExitCode
from roamcast.mss_station.errors import DirectoryInUse, RetirementDone, UsageError
from roamcast.mss_station.station import Station
from roamcast.mss_station.system.failpoints import VARIABLE
from roamcast.transport.errors import DecodeError

LOCK_WAIT_S: Final = 2.0
"""Time to wait for the directory's lock: long enough for a command that works on the stopped station to finish."""

LOCK_POLL_S: Final = 0.05

GC_THRESHOLD: Final = 20_000
"""New objects between two runs of Python's cycle collector. A tick creates thousands, and frees them without it."""

_log = logging.getLogger("roamcast.station")


def add_parsers(commands: Commands) -> None:
    """Add the `run` command."""
    parser = add_command(
        commands,
        "run",
        run,
        "Run a station in the foreground.",
        "The station logs to standard error. It exits with code 0 on SIGTERM or SIGINT and when its retirement is "
        "complete, and with code 3 if it cannot start or continue. With settings/failover on, the signal first sends "
        "the hosts to other stations and waits up to 2 s for a peer to store this station's messages; a second signal "
        "ends that wait.",
        example="/var/lib/s1",
        directory="Directory of the station, created by `init` or `join`.",
        json=None,
    )
    parser.add_argument(
        "--alone",
        action="store_true",
        help="Accept messages before any peer has answered. By default the station waits for a peer, which would "
        "detect a store restored from an old copy.",
    )
    parser.add_argument(
        "--log-level",
        choices=("debug", "info", "warning", "error"),
        help="Lowest level to log. Overrides the group's setting log-level (default info).",
    )


def run(options: argparse.Namespace) -> int:
    """Run the station until SIGTERM, SIGINT, the end of its retirement, or a fatal error."""
    level = (options.log_level or "info").upper()
    logging.basicConfig(level=level, format="%(asctime)s %(levelname)s %(message)s", stream=sys.stderr)
    gc.set_threshold(GC_THRESHOLD)
    try:
        station = _open(options)
    except ValueError as error:
        raise UsageError(str(error)) from error
    with station:
        signals = itertools.count()
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: station.stop(flush=next(signals) == 0))
        try:
            station.run()
        except RetirementDone as done:
            _log.info("stopped: %s", done)
            return ExitCode.OK
        except Error as error:
            _log.critical("stopped: %s", error, exc_info=needs_traceback(error))
            return ExitCode.FAILED
        except Exception:
            _log.critical("stopped by an internal error", exc_info=True)
            return ExitCode.FAILED
    _log.info("stopped")
    return ExitCode.OK


def needs_traceback(error: Error) -> bool:
    """Return whether a fatal error indicates a bug.

    An error of a protocol core, or one without a specific class, should never end a station. The messages of all other
    errors name their cause and remedy.
    """
    if isinstance(error, DecodeError):
        return False
    return type(error) is Error or isinstance(error, InvariantError | LocalProtocolError | RemoteProtocolError)


def _open(options: argparse.Namespace) -> Station:
    """Open the station as soon as its directory is unlocked. Raises DirectoryInUse after LOCK_WAIT_S."""
    deadline = time.monotonic() + LOCK_WAIT_S
    while True:
        try:
            return Station(
                options.dir,
                alone=options.alone,
                kill_point=os.environ.get(VARIABLE, ""),
                log_level=options.log_level is None,
            )
        except DirectoryInUse:
            if time.monotonic() >= deadline:
                raise
        time.sleep(LOCK_POLL_S)
