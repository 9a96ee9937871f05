"""`mss-station up`: found, join or resume, and then run. Every option can come from the environment."""

from __future__ import annotations

import argparse
import logging
import os
import shlex
import signal
import socket
import sys
import threading
import time
from contextlib import ExitStack, closing
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.profiles import differences
from roamcast.mss_station.cli import run, setup
from roamcast.mss_station.cli.arguments import Commands, add_command
from roamcast.mss_station.cli.output import ExitCode
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.cli.process_log import start_logging
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.agent_versions import LOWEST_AGENT_VERSION, OLDEST
from roamcast.mss_station.config.profiles import PROFILES
from roamcast.mss_station.config.replacements import id_stem
from roamcast.mss_station.config.text import read_value
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.monitoring.health import ask_health
from roamcast.mss_station.monitoring.server import HttpServer, Response, text_response
from roamcast.mss_station.setup.directory_state import ABSENT
from roamcast.mss_station.setup.join import NewStation
from roamcast.mss_station.setup.peer_apis import PeerApis, peer_url
from roamcast.mss_station.setup.startup import Startup, StationPlan
from roamcast.mss_station.system.files import STATION_FILE, check_station, read_log_format
from roamcast.transport.plain_text import printable
from roamcast.transport.values import read_switch

PREFIX: Final = "ROAMCAST_"
REQUIRED: Final = ("group", "hosts", "stations", "peers", "token_file")
ADDRESSES: Final = ("hosts", "stations", "bind_hosts", "bind_stations")
POLL_S: Final = 0.5
REPEAT_S: Final = 60.0
"""The interval at which an unchanged reason to wait is logged again."""

_log = logging.getLogger("roamcast.station")


def add_parsers(commands: Commands) -> None:
    """Add the `up` command."""
    parser = add_command(
        commands,
        "up",
        up,
        SUMMARIES["up"],
        "All stations can start with the same options, in any order. Each needs `mss-station api` on the same "
        "directory. While the command waits, it logs `waiting:` with the reason, and /readyz shows the same text. If "
        "it is killed at any step, it continues at its next start.\n\n"
        "A station that exists runs at once, without asking a peer. If it is retired, lost or damaged, the command "
        "waits for you to remove or repair it. It exits without changing the station if that has another id or group, "
        "if some of its files are missing, or if they are one folder above or below DIR. That usually means a wrong "
        "mount.\n\n"
        "An empty directory joins the peers' group, once all its stations run. If the group already has a station "
        "with this id, the command waits until you mount the right volume or declare that station lost. A group is "
        "created only when every peer reports an empty directory, by the station whose id sorts first. The command "
        "waits for a silent peer without a time limit, because that peer may hold the group.\n\n"
        "Every option can be an environment variable, such as `ROAMCAST_BIND_HOSTS` for --bind-hosts; the option wins. "
        "In an address, {id} stands for the station's id. A changed address is written to station.toml; edit the "
        "other keys in that file. Exit codes and signals are those of `run`.",
        example="/data --group fleet --hosts {id}:7001 --stations {id}:7002 --token-file /run/secrets/tokens "
        "--peers https://s1:8081,https://s2:8081,https://s3:8081",
        directory="Directory of the station. It is created if necessary.",
        json=None,
    )
    _add_options(parser)


def _add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--id",
        help="Id of the station (default: the machine's name, up to the first dot). The replacement of a lost station "
        "s2 gets the id s2.2.",
    )
    parser.add_argument("--group", help="Name of the group. Required.")
    setup.add_addresses(parser, required=False)
    parser.add_argument(
        "--peers",
        metavar="URL,...",
        help="The API of every station, including this one's. Required, and the same list everywhere.",
    )
    parser.add_argument(
        "--token-file", type=Path, metavar="FILE", help="A token file with an admin token of these APIs. Required."
    )
    parser.add_argument(
        "--ca-file", type=Path, metavar="FILE", help="Trust this certificate for the APIs, instead of the system's."
    )
    setup.add_profile(parser)
    setup.add_lowest_agent_version(parser)
    parser.add_argument(
        "--settings",
        metavar="'NAME=VALUE ...'",
        help="Settings for a new group, separated by spaces. They override the profile. Include relays=URL if "
        "hosts use a relay. In an existing group, each difference is logged as setting_differs.",
    )
    parser.add_argument(
        "--join-only", action="store_true", help="Never create a group, even if every peer's directory is empty."
    )
    run.add_options(parser)


def up(options: argparse.Namespace) -> int:
    """Make a station of the directory, and run it."""
    _read_environment(options)
    plan = _plan(options)
    directory: Path = options.dir
    has_format = options.log_format is None and (directory / STATION_FILE).exists()
    start_logging(options.log_level or "info", read_log_format(directory) if has_format else options.log_format)
    for number in (signal.SIGTERM, signal.SIGINT):  # a container's first process has no default action for them
        signal.signal(number, lambda *_: sys.exit(ExitCode.OK))
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    with closing(_Progress(options.http)) as progress:
        Startup(directory, plan, partial(PeerApis, options.token_file, options.ca_file), progress.report).run()
    comparison = threading.Thread(target=_compare_settings, args=(directory, plan), daemon=True)
    return run.run(options, lambda _: comparison.start())


def _read_environment(options: argparse.Namespace) -> None:
    """Give each option that is absent the value of its variable. An empty variable counts as absent."""
    parser = argparse.ArgumentParser(exit_on_error=False)
    _add_options(parser)
    for name, default in vars(parser.parse_args([])).items():
        variable, option = PREFIX + name.upper(), "--" + name.replace("_", "-")
        text = os.environ.get(variable, "").strip()
        if text and getattr(options, name) == default:
            try:
                value = read_switch(text) if default is False else vars(parser.parse_args([f"{option}={text}"]))[name]
            except argparse.ArgumentError as error:
                raise UsageError(f"{variable}: {error.message}") from None
            if value is None:
                raise UsageError(f"{variable} must be on or off")
            setattr(options, name, value)
    if missing := [name for name in REQUIRED if not getattr(options, name)]:
        wanted = ", ".join(f"--{name.replace('_', '-')} or {PREFIX}{name.upper()}" for name in missing)
        raise UsageError(f"`up` needs {wanted}")


def _plan(options: argparse.Namespace) -> StationPlan:
    id = options.id or socket.gethostname().partition(".")[0]
    for name in ADDRESSES:
        if (address := getattr(options, name)) is not None:
            setattr(options, name, address.replace("{id}", id))
    station = NewStation(id, *setup.addresses(options))
    check_station(id=id, group=options.group, hosts=station.hosts, stations=station.stations)
    if id_stem(id) != id:
        raise UsageError(f"{id} is the id of a replacement for {id_stem(id)}; pass that id, or end it in another way")
    peers = sorted({peer_url(url) for url in options.peers.replace(",", " ").split() or [""]})
    settings, profile = _settings(options), PROFILES.get(options.profile)
    return StationPlan(station, options.group, tuple(peers), settings, not options.join_only, profile)


def _settings(options: argparse.Namespace) -> dict[str, str]:
    settings = {LOWEST_AGENT_VERSION: options.lowest_agent_version} if options.lowest_agent_version else {}
    for word in (options.settings or "").split():
        name, separator, value = word.removeprefix(schema.SETTINGS).partition("=")
        try:
            if not separator:
                raise UsageError(f"each of the settings must be NAME=VALUE, without spaces, and {word!r} is not")
            read_value(schema.setting_key(name), value, None)
        except UsageError as error:
            raise UsageError(f"--settings or {PREFIX}SETTINGS: {error}") from None
        settings[name] = value
    return settings


def _compare_settings(directory: Path, plan: StationPlan) -> None:
    """Warn of each setting in which the group differs from the options, once the station has the configuration.

    Nothing is applied, because a restart would then undo an operator's later changes.
    """
    while not _has_configuration(directory):
        time.sleep(POLL_S)
    profile = plan.profile
    for each in differences(directory, {**(profile.settings if profile else {}), **plan.settings}):
        command = ["set", str(directory), schema.setting_key(each.name), each.wanted]
        if profile is not None and profile.settings.get(each.name) == each.wanted:  # it also keeps subscriptions
            command = ["apply", str(directory), profile.name]
        remedy = f"it applies only to a new group, so use: mss-station config {shlex.join(command)}"
        if (each.name, each.wanted) == (LOWEST_AGENT_VERSION, OLDEST):
            remedy = "it can only rise, so remove it from the options"
        text = f"{each.name} is {each.present}, but the options of `up` have {each.wanted}; {remedy}"
        _log.warning("setting_differs: %s", printable(text))


def _has_configuration(directory: Path) -> bool:
    try:
        return ask_health(directory).reason not in ABSENT
    except Error:  # for example, other commands use all control connections
        return False


class _Progress:
    """Logs the reason to wait, and answers the probes at `http` until the station does."""

    def __init__(self, http: str | None) -> None:
        self._http = http
        self._server = ExitStack()
        self._reason = ""
        self._logged_at = 0.0

    def report(self, reason: str) -> None:
        is_first, is_new, self._reason = not self._reason, reason != self._reason, reason
        if is_new or time.monotonic() >= self._logged_at + REPEAT_S:
            self._logged_at = time.monotonic()
            _log.warning("waiting: %s", printable(reason))
        if is_first and self._http is not None:
            self._server.enter_context(closing(HttpServer(self._http, self._get, "--http")))

    def close(self) -> None:
        self._server.close()

    def _get(self, path: str) -> Response:
        if path == "/healthz":
            return text_response(HTTPStatus.OK, "ok")
        return text_response(HTTPStatus.SERVICE_UNAVAILABLE, printable(f"not ready (waiting): {self._reason}"))
