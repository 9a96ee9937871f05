"""`mss-station run`: the station process."""

from __future__ import annotations

import argparse
import itertools
import logging
import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from queue import SimpleQueue
from typing import Final

from roamcast.middleware.errors import Error, InvariantError, LocalProtocolError, RemoteProtocolError
from roamcast.mss_station.cli.arguments import Commands, add_command
from roamcast.mss_station.cli.output import ExitCode
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.cli.process_log import start_logging
from roamcast.mss_station.errors import DirectoryInUse, RetirementDone, StoreNotCommitted, UsageError
from roamcast.mss_station.monitoring.systemd import Notifier
from roamcast.mss_station.station import Station
from roamcast.mss_station.system.failpoints import VARIABLE
from roamcast.mss_station.system.files import HTTP_WANTED, LOG_FORMATS, http_endpoint, read_log_format
from roamcast.mss_station.system.memory import paced_collections, returning_free_memory
from roamcast.transport.command_errors import redact
from roamcast.transport.errors import CannotBind, DecodeError
from roamcast.transport.values import choice_argument
from roamcast.transport.version import package_version

LOG_LEVELS: Final = ("debug", "info", "warning", "error")

TRY_AGAIN: Final = 75
"""The exit code that `--service` gives to a failure that a restart may cure: EX_TEMPFAIL of sysexits.h."""

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT)

_log = logging.getLogger("roamcast.station")


def add_parsers(commands: Commands) -> None:
    """Add the `run` command."""
    parser = add_command(
        commands,
        "run",
        run,
        SUMMARIES["run"],
        "The station logs to standard error. It exits with code 0 on SIGTERM or SIGINT and when its retirement is "
        "complete, and with code 3 if it cannot start or continue. In a group of several stations, the signal first "
        "sends the hosts to the others and waits up to 2 s for a peer to store this station's messages; a second "
        "signal ends that wait. SIGHUP is logged as sighup_ignored and has no other effect.\n\n"
        "If a command is working on the directory, the station waits for it for up to ten minutes. If another station "
        "is running there, it exits after 2 s.\n\n"
        "Under systemd the station reports its start, its health and its progress for the watchdog.",
        example="/var/lib/s1 --http 127.0.0.1:9464",
        directory="Directory of the station, created by `init` or `join`.",
        json=None,
    )
    add_options(parser)


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that `run` reads."""
    parser.add_argument(
        "--alone",
        action="store_true",
        help="Accept messages before any peer has answered. By default the station waits for a peer, which would "
        "detect a store restored from an old copy.",
    )
    add_log_options(parser, overrides=("the group's setting log-level", "log-format in station.toml"))
    parser.add_argument(
        "--http",
        type=http_argument,
        metavar="ADDRESS:PORT",
        help="Serve /metrics, /healthz, /readyz and a live page here, without authentication. Overrides http in "
        "station.toml (default off).",
    )
    parser.add_argument(
        "--service",
        action="store_true",
        help=f"Exit with code {TRY_AGAIN} instead of 3 after a failure that a restart may cure: an address that cannot "
        "be bound, a directory or store that is locked, full or unwritable, or an internal error.",
    )


def add_log_options(parser: argparse.ArgumentParser, overrides: tuple[str, str] | None = None) -> None:
    """Add --log-level and --log-format. `overrides` names the settings that apply without them; they are then None."""
    options = (
        ("--log-level", LOG_LEVELS, "info", "Lowest level to log"),
        ("--log-format", LOG_FORMATS, "text", "Log lines of text, or one JSON object per line"),
    )
    for (name, choices, default, text), setting in zip(options, overrides or (None, None), strict=True):
        parser.add_argument(
            name,
            type=choice_argument(choices),
            choices=choices,
            default=None if setting else default,
            help=f"{text}. Overrides {setting} (default {default})." if setting else f"{text} (default {default}).",
        )


def http_argument(text: str) -> str:
    """Return the endpoint of the option --http."""
    if (endpoint := http_endpoint(text)) is None:
        raise argparse.ArgumentTypeError(f"{text!r} must be {HTTP_WANTED}")
    return endpoint


def run(options: argparse.Namespace, on_open: Callable[[Station], None] | None = None) -> int:
    """Run the station until SIGTERM, SIGINT, the end of its retirement, or a fatal error. `on_open` is called first."""
    start_logging(options.log_level or "info", options.log_format or read_log_format(options.dir))
    fields = {"version": package_version(), "process": os.getpid()}
    _log.info("starting: mss-station %s, process %d", *fields.values(), extra={"fields": fields})
    try:
        with _surviving_hangups(), paced_collections(), returning_free_memory():
            _serve(options, Notifier(os.environ), on_open)
    except RetirementDone as done:
        _log.info("stopped: %s", done)
        return ExitCode.OK
    except ModuleNotFoundError:
        raise  # `main` names the extra
    except Exception as error:
        if isinstance(error, Error):
            _log.critical("stopped: %s", redact(str(error)), exc_info=needs_traceback(error))
        else:
            _log.critical("stopped by an internal error", exc_info=True, extra={"event": "stopped"})
        return TRY_AGAIN if options.service and may_be_transient(error) else ExitCode.FAILED
    _log.info("stopped")
    return ExitCode.OK


def _serve(options: argparse.Namespace, notifier: Notifier, on_open: Callable[[Station], None] | None) -> None:
    with _open(options, notifier) as station:
        signals = itertools.count()

        def stop(*_: object) -> None:
            notifier.stopping()
            station.stop(flush=next(signals) == 0)

        for number in STOP_SIGNALS:
            signal.signal(number, stop)
        if on_open is not None:
            on_open(station)
        station.run()


@contextmanager
def _surviving_hangups() -> Iterator[None]:
    """Log SIGHUP instead of dying. A thread writes the line, because the handler may interrupt another write."""
    hangups: SimpleQueue[bool] = SimpleQueue()

    def log_each() -> None:
        while hangups.get():
            _log.warning("sighup_ignored: restart the station to apply station.toml; SIGTERM stops it")

    signal.signal(signal.SIGHUP, lambda *_: hangups.put(True))
    thread = threading.Thread(target=log_each, name="roamcast-sighup", daemon=True)
    thread.start()
    try:
        yield
    finally:
        hangups.put(False)
        thread.join()


def may_be_transient(error: Exception) -> bool:
    """Return whether a restart may cure a fatal error. A damaged, rolled-back or retired station needs an operator."""
    if isinstance(error, CannotBind | DirectoryInUse | StoreNotCommitted) or not isinstance(error, Error):
        return True
    return needs_traceback(error)


def needs_traceback(error: Error) -> bool:
    """Return whether a fatal error indicates a bug.

    An error of a protocol core, or one without a specific class, should never end a station. The messages of all other
    errors name their cause and remedy.
    """
    if isinstance(error, DecodeError):
        return False
    return type(error) is Error or isinstance(error, InvariantError | LocalProtocolError | RemoteProtocolError)


def _open(options: argparse.Namespace, notifier: Notifier) -> Station:
    """Open the station. That may wait for a command, so SIGTERM and SIGINT meanwhile end the process with code 0."""
    before = {number: signal.signal(number, lambda *_: sys.exit(ExitCode.OK)) for number in STOP_SIGNALS}
    try:
        return Station(
            options.dir,
            alone=options.alone,
            kill_point=os.environ.get(VARIABLE, ""),
            log_level=options.log_level is None,
            http=options.http,
            on_health=notifier.report if notifier.is_wanted else None,
        )
    except ValueError as error:
        raise UsageError(str(error)) from error
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
