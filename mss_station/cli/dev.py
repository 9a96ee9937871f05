"""`mss-station dev`: a station on loopback and credentials for its hosts, with one command."""

from __future__ import annotations

import argparse
import fcntl
import importlib.util
import os
import shlex
import signal
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.admin.profiles import differences
from roamcast.mss_station.cli import bridge, dev_text, output, run, setup
from roamcast.mss_station.cli.arguments import Commands, add_command
from roamcast.mss_station.cli.changes import warn
from roamcast.mss_station.cli.dev_backend import Backend
from roamcast.mss_station.cli.output import ExitCode
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.config.agent_versions import LOWEST_AGENT_VERSION, OLDEST
from roamcast.mss_station.config.profiles import BACKEND, OPEN_SIGNUP, PROFILES, Profile
from roamcast.mss_station.config.schema import setting_key
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.monitoring.health import Reason
from roamcast.mss_station.setup import development, development_backend
from roamcast.mss_station.station import Station
from roamcast.mss_station.system.files import read_station
from roamcast.mss_station.system.markers import DEVELOPMENT_MARKER
from roamcast.mss_station.system.ports import loopback_endpoint
from roamcast.transport.errors import CannotBind
from roamcast.transport.limits import PORT_MAX
from roamcast.transport.values import choice_argument, count_argument, tidy

if TYPE_CHECKING:
    from roamcast.mss_station.backend.dev_database import CheckedDatabase

RUNNING: Final = "The station is running; Ctrl-C stops it."
AFTER_BRIDGE: Final = (
    "the last run had a bridge, which needs --take-over once an agent has used backend.toml; an agent whose state is "
    "older than the bridge's ends as `replaced`, and must call rejoin()"
)
DEFAULT_SCHEMA: Final = "roamcast"
API_MODULES: Final = ("fastapi", "uvicorn")
STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def add_parsers(commands: Commands) -> None:
    """Add the `dev` command."""
    parser = add_command(
        commands,
        "dev",
        dev,
        SUMMARIES["dev"],
        "The station listens on 127.0.0.1 only, has presence on, and runs until Ctrl-C. The other commands work on DIR "
        "as on any station. A second run keeps the port, keys and messages, and adds new hosts and topics; if the "
        "station is still running, it adds them and exits. A station that `init` or `join` created is refused.\n\n"
        "With --api or --database, the command also runs what an application's backend needs, and writes a login token "
        "and the addresses to DIR/backend.env. These options need the `backend` extra. They enrol the host "
        "`backend`. Later runs keep the token and all ports.\n\n"
        "Each start replaces backend.env, so keep your own variables in another file. The file uses no escape "
        "sequences, because its readers treat them differently. A database address that would need one is written as a "
        "percent-encoded URL, and --api refuses a directory whose path would need one.\n\n"
        "DIR/tokens holds the API's tokens. The command adds the lines labelled dev-login and dev-hold if they are "
        "missing, and keeps all others, such as an admin token of yours. DIR/hold-token is the bridge's copy of "
        "dev-hold. These two files and backend.env have mode 0600. DIR/api-port records the API's port.\n\n"
        "With --database, the command creates or migrates the schema, and gives the bridge the holds and inbox limits "
        "for open sign-up. The database must be reachable at the start; during a later outage, the bridge waits for "
        "it. After a change from --database back to --api, a plain agent whose state is older than the bridge's ends "
        "with the reason `replaced`; call its rejoin() once.\n\n"
        "Ctrl-C, SIGTERM and SIGHUP stop all parts, and none outlives the command even if that is killed. If a part "
        "ends, the command stops the others, names the part and the cause, and exits with code 3.",
        example="demo --enrol ada bob --topic news",
        directory="Directory for the station and the credentials. It must be new or empty at the first run.",
        json=None,
    )
    parser.add_argument(
        "--enrol",
        "--enroll",
        nargs="+",
        action="extend",
        default=[],
        metavar="NAME",
        help="Enrol these hosts, and write DIR/NAME.toml for each. Without --profile, they are trusted.",
    )
    parser.add_argument(
        "--topic",
        nargs="+",
        action="extend",
        default=[],
        metavar="TOPIC",
        help="Add these topics, which every host may use.",
    )
    setup.add_profile(parser)
    setup.add_lowest_agent_version(parser)
    parser.add_argument("--port", type=_port_argument, help="Port for hosts, at the first run (default: a free one).")
    parser.add_argument(
        "--relay",
        type=_port_argument,
        nargs="?",
        const=0,
        metavar="PORT",
        help="Also run a relay for WebSockets, and write its URL into the credentials (default: the port of the "
        "last run, or a free one).",
    )
    _add_backend_options(parser)
    parser.add_argument(
        "--http", type=run.http_argument, metavar="PORT", help="Serve the live page and the metrics at this port."
    )
    parser.add_argument(
        "--log-level",
        type=choice_argument(run.LOG_LEVELS),
        choices=run.LOG_LEVELS,
        default="warning",
        help="Lowest level to log (default %(default)s).",
    )
    parser.set_defaults(alone=False, service=False, log_format=None)


def _add_backend_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--api",
        type=_port_argument,
        nargs="?",
        const=0,
        metavar="PORT",
        help="Also run the HTTP API and a relay, and write DIR/backend.env (default: the port of the last run, or a "
        "free one).",
    )
    parser.add_argument(
        "--database",
        type=os.fsencode,  # errors quote text arguments
        nargs="?",
        const=b"",
        metavar="URL",
        help="As --api, and also run a bridge for the host `backend` in this PostgreSQL database (default: "
        f"${bridge.VARIABLE}, which other users cannot see).",
    )
    parser.add_argument("--schema", type=tidy, metavar="NAME", help=f"The bridge's schema (default {DEFAULT_SCHEMA}).")
    parser.add_argument(
        "--subscribe",
        nargs="+",
        action="extend",
        default=[],
        metavar="TOPIC",
        help="Let the bridge receive these topics, and no others.",
    )
    parser.add_argument(
        "--take-over",
        action="store_true",
        help="Let the bridge replace another state with which `backend` has attached, such as that of a plain agent.",
    )


def _port_argument(text: str) -> int:
    if not 1 <= (port := count_argument(text)) <= PORT_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} must be a port from 1 to {PORT_MAX}")
    return port


def dev(options: argparse.Namespace) -> int | str:
    """Set up the directory, and run its station unless that is running already."""
    directory: Path = options.dir.absolute()
    profile = PROFILES.get(options.profile)
    has_backend = options.api is not None or options.database is not None
    for name in options.enrol:
        development.credential_path(directory, name)
    with ExitStack() as stack, suppress(KeyboardInterrupt):
        database = _check_backend(options, directory)
        with _uninterrupted():
            development.prepare(directory, options.port, stack, profile, options.lowest_agent_version)
        _compare_profile(directory, profile, has_backend)
        _compare_version(directory, options.lowest_agent_version)
        relay = None
        if (has_backend or options.relay is not None) and Admin(directory).health().reason is Reason.STOPPED:
            relay = _start_relay(directory, options.relay or 0, stack)
        hosts = [*options.enrol, BACKEND] if has_backend else options.enrol
        warn(development.provide(directory, hosts, options.topic))
        if profile is not None and not any(host.name == BACKEND for host in Admin(directory).hosts.list()):
            warn([f"hosts may write only to {BACKEND}, which is not enrolled; add --enrol {BACKEND} or --api"])
        if Admin(directory).health().reason is not Reason.STOPPED:
            return _already_running(options, directory)
        if has_backend and relay is not None:
            return _run_with_backend(options, directory, relay, database)
        return _run_alone(options, directory, relay)
    return ExitCode.OK


def _check_backend(options: argparse.Namespace, directory: Path) -> CheckedDatabase | None:
    """Check the backend's options, libraries and database before anything is created, and return the database."""
    if options.database is None:
        for name in ("schema", "subscribe", "take_over"):
            if getattr(options, name):
                raise UsageError(f"--{name.replace('_', '-')} is an option of the bridge, so it needs --database")
        if options.api is None:
            return None
    for name in API_MODULES:
        if importlib.util.find_spec(name) is None:
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)  # `main` names the extra
    if options.database is None:
        development_backend.check_directory(directory)
        return None
    from roamcast.mss_station.backend.dev_database import check_database

    url = os.fsdecode(options.database) or os.environ.get(bridge.VARIABLE, "")
    if not url.strip():
        raise UsageError(f"--database needs an address; pass --database URL, or set {bridge.VARIABLE}")
    options.schema = options.schema or DEFAULT_SCHEMA
    return check_database(url, options.schema)


def _compare_profile(directory: Path, profile: Profile | None, has_backend: bool) -> None:
    """Warn if the station differs from the named profile, or would let a backend's users reach each other."""
    command = shlex.join(["mss-station", "config", "apply", str(directory), (profile or OPEN_SIGNUP).name])
    if profile is not None and (different := differences(directory, profile.settings)):
        names = ", ".join(each.name for each in different)
        warn([f"the existing station differs from the profile in {names}; to change that: {command}"])
    elif profile is None and has_backend and not development.is_restricted(directory):
        warn([f"at this station, every user's device can write to all others; to change that: {command}"])


def _compare_version(directory: Path, wanted: str | None) -> None:
    """Warn if an existing station has another lowest agent version than the option."""
    for each in differences(directory, {LOWEST_AGENT_VERSION: wanted} if wanted else {}):
        command = shlex.join(["mss-station", "config", "set", str(directory), setting_key(each.name), each.wanted])
        remedy = "it cannot be lowered, so choose a new directory" if wanted == OLDEST else f"to change that: {command}"
        warn([f"the existing station's {each.name} is {each.present}; {remedy}"])


def _already_running(options: argparse.Namespace, directory: Path) -> str:
    unapplied = [f"--{name}" for name in ("http", "relay", "api", "database") if getattr(options, name) is not None]
    hint = f" Restart it to apply {' and '.join(unapplied)}." if unapplied else ""
    description = dev_text.describe_station(directory, options.enrol, None, None)
    return f"The station is already running in another process.{hint}\n{description}"


def _run_alone(options: argparse.Namespace, directory: Path, relay: str | None) -> int:
    description = dev_text.describe_station(directory, options.enrol, options.http, relay)
    ends_on_hangup = signal.SIGHUP in _stop_signals()

    def on_open(station: Station) -> None:
        if ends_on_hangup:
            signal.signal(signal.SIGHUP, lambda *_: station.stop())
        threading.Thread(target=announce_when_ready, args=(station,), daemon=True).start()

    def announce_when_ready(station: Station) -> None:
        station.ready.wait()
        _announce(description)

    return run.run(options, on_open)


def _run_with_backend(
    options: argparse.Namespace, directory: Path, relay: str, database: CheckedDatabase | None
) -> int:
    tables = None if database is None else f"the schema {options.schema} of the database {database.description}"
    signals = _stop_signals()
    if database is None and development_backend.had_bridge(directory):
        warn([AFTER_BRIDGE])

    def on_ready(api: str) -> None:
        marker.close()
        _announce(dev_text.describe_backend(directory, options.enrol, options.http, relay, api, tables))

    with (directory / DEVELOPMENT_MARKER).open("rb") as marker, closing(Backend(options, relay, database)) as backend:
        fcntl.flock(marker, fcntl.LOCK_SH)  # `health --wait` waits for its release
        return run.run(options, lambda station: backend.start(station, signals, on_ready))


def _stop_signals() -> list[signal.Signals]:
    is_under_nohup = signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
    return [number for number in STOP_SIGNALS if number != signal.SIGHUP or not is_under_nohup]


def _start_relay(directory: Path, port: int, stack: ExitStack) -> str:
    """Run a relay until `stack` is closed, and return its URL. With `port` 0, one is chosen."""
    from roamcast.mss_station.relay.process import in_thread
    from roamcast.mss_station.relay.stations import Stations

    chosen = port or development.relay_port(directory, stack)
    stations = Stations(None, {development.NAME: read_station(directory).bind_hosts})
    try:
        stack.enter_context(in_thread(stations.find, loopback_endpoint(chosen), "--relay"))
    except CannotBind as error:
        if port:
            raise
        raise CannotBind(f"{error}. Browsers keep the relay's port, so after a change they must enrol again") from None
    return development.announce_relay(directory, chosen)


@contextmanager
def _uninterrupted() -> Iterator[None]:
    """Delay the signals that stop the command, so that they cannot leave a station without its store."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _announce(description: str) -> None:
    with suppress(BrokenPipeError, output.OutputLost):
        output.write(f"{RUNNING}\n{description}")
        output.flush()
