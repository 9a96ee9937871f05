"""`mss-station dev`: a station on loopback and credentials for its hosts, with one command."""

from __future__ import annotations

import argparse
import shlex
import shutil
import signal
import sysconfig
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from roamcast.mss_station.admin import development
from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.admin.profiles import differences
from roamcast.mss_station.cli import output, run, setup
from roamcast.mss_station.cli.arguments import Commands, add_command
from roamcast.mss_station.cli.changes import warn
from roamcast.mss_station.cli.output import ExitCode
from roamcast.mss_station.config.profiles import PROFILES
from roamcast.mss_station.monitoring.health import Reason
from roamcast.mss_station.station import Station
from roamcast.mss_station.system.files import read_station
from roamcast.mss_station.system.ports import loopback_endpoint
from roamcast.transport.limits import PORT_MAX
from roamcast.transport.plain_text import printable
from roamcast.transport.values import choice_argument, count_argument

NAMES_SHOWN: Final = 8
STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def add_parsers(commands: Commands) -> None:
    """Add the `dev` command."""
    parser = add_command(
        commands,
        "dev",
        dev,
        "Run a station for development on this machine, and write credentials for its hosts.",
        "The station listens on 127.0.0.1 only, has presence on, and runs until Ctrl-C. The other commands work on DIR "
        "as on any station. A second run keeps the port, keys and messages, and adds new hosts and topics; if the "
        "station is still running, it adds them and exits. A station that `init` or `join` created is refused.",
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
        help="Enrol these hosts, and write DIR/NAME.toml for each.",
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


def _port_argument(text: str) -> int:
    if not 1 <= (port := count_argument(text)) <= PORT_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} must be a port from 1 to {PORT_MAX}")
    return port


def dev(options: argparse.Namespace) -> int | str:
    """Set up the directory, and run its station unless that is running already."""
    directory: Path = options.dir.absolute()
    profile = PROFILES.get(options.profile)
    for name in options.enrol:
        development.credential_path(directory, name)
    with ExitStack() as reservations, suppress(KeyboardInterrupt):
        with _uninterrupted():
            development.prepare(directory, options.port, reservations, profile)
        if profile is not None and (different := differences(directory, profile.settings)):
            names = ", ".join(each.name for each in different)
            command = shlex.join(["mss-station", "config", "apply", str(directory), profile.name])
            warn([f"the existing station differs from the profile in {names}; to change that: {command}"])
        relay = None
        if options.relay is not None and Admin(directory).health().reason is Reason.STOPPED:
            relay = _start_relay(directory, options.relay, reservations)
        warn(development.provide(directory, options.enrol, options.topic))
        if Admin(directory).health().reason is not Reason.STOPPED:
            unapplied = [f"--{name}" for name in ("http", "relay") if getattr(options, name) is not None]
            hint = f" Restart it to apply {' and '.join(unapplied)}." if unapplied else ""
            description = _describe(directory, options.enrol, None)
            return f"The station is already running in another process.{hint}\n{description}"
        description = _describe(directory, options.enrol, options.http, relay)
        ends_on_hangup = signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN  # nohup ignores it

        def on_open(station: Station) -> None:
            if ends_on_hangup:
                signal.signal(signal.SIGHUP, lambda *_: station.stop())
            text = f"The station is running; Ctrl-C stops it.\n{description}"
            threading.Thread(target=_announce, args=(station, text), daemon=True).start()

        return run.run(options, on_open)
    return ExitCode.OK


def _start_relay(directory: Path, port: int, stack: ExitStack) -> str:
    """Run a relay until `stack` is closed, and return its URL. With `port` 0, one is chosen."""
    from roamcast.mss_station.relay.process import in_thread
    from roamcast.mss_station.relay.stations import Stations

    port = port or development.relay_port(directory, stack)
    stations = Stations(None, {development.NAME: read_station(directory).bind_hosts})
    stack.enter_context(in_thread(stations.find, loopback_endpoint(port), "--relay"))
    return development.announce_relay(directory, port)


@contextmanager
def _uninterrupted() -> Iterator[None]:
    """Delay the signals that stop the command, so that they cannot leave a station without its store."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _announce(station: Station, text: str) -> None:
    station.ready.wait()
    with suppress(BrokenPipeError, output.OutputLost):
        output.write(text)
        output.flush()


def _describe(directory: Path, named: Sequence[str], http: str | None, relay: str | None = None) -> str:
    """Return the station's address, hosts and topics, and commands to try. The hosts in `named` come first."""
    admin = Admin(directory)
    enrolled = dict.fromkeys(host.name for host in admin.hosts.list() if not host.revoked)
    names = [name for name in dict.fromkeys([*named, *enrolled]) if name in enrolled]
    files = {name: file for name in names if (file := directory / f"{name}.toml").exists()}
    facts = {
        "Address": read_station(directory).info.hosts,
        "Directory": str(directory),
        "Credentials": _some([file.name for file in files.values()]),
        "Topics": _some([topic.name for topic in admin.topics.list()]),
    }
    if relay is not None:
        facts["Relay"] = relay
    if http is not None:
        facts["Live page"] = http.replace("tcp://", "http://")
    lines = ["", *(f"  {label + ':':<12} {value}" for label, value in facts.items())]
    lines += ["", "Try this in another terminal:", "", *(f"  {line}" for line in _next_commands(directory, files))]
    if files:
        lines += ["", "Or in Python:", "", "  from roamcast.mh_agent import Agent"]
        lines.append(f"  agent = Agent({str(next(iter(files.values())))!r})")
    return "\n".join(map(printable, lines))


def _some(names: Sequence[str]) -> str:
    omitted = len(names) - NAMES_SHOWN
    return (", ".join(names[:NAMES_SHOWN]) or "none") + (f" and {omitted} more" if omitted > 0 else "")


def _next_commands(directory: Path, files: dict[str, Path]) -> list[str]:
    """Return shell commands that work in a new terminal, whatever its working directory."""
    scripts = Path(sysconfig.get_path("scripts"))
    station, agent = "mss-station", "mh-agent"
    commands: list[list[object]] = []
    if (scripts / agent).exists() and shutil.which(agent) != str(scripts / agent):
        station, agent = str(scripts / station), str(scripts / agent)
    elif (scripts / "activate").exists():
        commands.append([".", scripts / "activate"])
    if files:
        sender, recipient = (list(files) * 2)[:2]
        commands.append([station, "status", directory])
        commands.append([agent, "send", files[sender], "--to", recipient, "hello"])
        commands.append([agent, "listen", files[recipient]])
    else:
        commands.append([station, "dev", directory, "--enrol", "ada", "bob"])
    return [shlex.join(map(str, command)) for command in commands]
