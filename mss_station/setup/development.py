"""The directory of a development station: an ordinary station on loopback, with a marker and its hosts' credentials."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Iterable
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Final

from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.admin.credentials import refresh_credential
from roamcast.mss_station.config.host_updates import check_host, was_revoked
from roamcast.mss_station.config.profiles import AUTO_TRUST, TRUSTED, Profile
from roamcast.mss_station.config.topic_schema import EVERYBODY
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.setup.init import create_first_store
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.files import CURVE_FILE, STATION_FILE, create_station, read_station, replace_file
from roamcast.mss_station.system.markers import DEVELOPMENT_MARKER, quoted
from roamcast.mss_station.system.ports import LOOPBACK, ReservedPort, loopback_endpoint
from roamcast.transport.errors import KeyFileError

NAME: Final = "dev"
"""The id of the station, and the name of its group."""
RESERVED_FILES: Final = (STATION_FILE, "joining.toml")


def credential_path(directory: Path, name: str) -> Path:
    """Return the path of a host's credential. Raises UsageError for a name that cannot have one."""
    check_host(name, None)
    if (file := f"{name}.toml").lower() in RESERVED_FILES:
        raise UsageError(f"a host cannot be named {name!r} here, because {file} is a file of the station itself")
    return directory / file


def prepare(
    directory: Path,
    port: int | None,
    reservations: ExitStack,
    profile: Profile | None = None,
    lowest_agent_version: str | None = None,
) -> None:
    """Create a development station, or check that `directory` holds one.

    Args:
        directory: The station's directory.
        port: The port for hosts; None for the existing one, or a free one.
        reservations: Keeps the chosen ports from parallel runs until it is closed.
        profile: The profile of a new station.
        lowest_agent_version: The setting of that name for a new station.

    Raises:
        UsageError: The directory holds another station or other files, or `port` cannot be used. Nothing has changed.
    """
    if (directory / STATION_FILE).exists():
        _check_existing(directory, port)
        return
    marker = directory / DEVELOPMENT_MARKER
    if not marker.exists() and any((directory / file).exists() for file in (CURVE_FILE, STORE_NAME)):
        raise _foreign(directory)
    if not marker.exists() and any(directory.glob("*")):
        raise UsageError(
            f"{directory} is not empty; the station needs a directory of its own, such as {directory}/demo"
        )
    if port is not None:
        _check_free(port)
    if not directory.exists():
        directory.mkdir(parents=True)
        replace_file(directory / ".gitignore", "*\n")  # the directory holds secret keys
    replace_file(marker, "`mss-station dev` created this station. Do not use it in production.\n")
    hosts, stations = (reservations.enter_context(closing(ReservedPort())).endpoint for _ in range(2))
    hosts = hosts if port is None else loopback_endpoint(port)
    create_station(directory, id=NAME, slot=1, group=NAME, hosts=hosts, stations=stations)
    create_first_store(directory, Clock().wall(), profile=profile, lowest_agent_version=lowest_agent_version)
    Admin(directory).settings.set("presence", True)


def _check_free(port: int) -> None:
    try:
        socket.create_server((LOOPBACK, port)).close()
    except OSError as error:
        reason = os.strerror(error.errno or 0)
        raise UsageError(f"port {port} cannot be used ({reason}); choose another, or omit --port") from None


def _check_existing(directory: Path, port: int | None) -> None:
    if not (directory / DEVELOPMENT_MARKER).exists():
        raise _foreign(directory)
    config = read_station(directory)
    if config.info.group != NAME:
        raise _foreign(directory)
    if not all(bound.startswith(f"tcp://{LOOPBACK}:") for bound in (config.bind_hosts, config.bind_stations)):
        raise UsageError(
            f"{directory / STATION_FILE} has an address other than {LOOPBACK}, so this is no longer a development "
            f"station; start it with: mss-station run {quoted(directory)}"
        )
    if port is not None and config.bind_hosts != loopback_endpoint(port):
        raise UsageError(
            f"the station in {directory} listens at {config.bind_hosts}, which its credentials contain; omit --port, "
            "or choose a new directory"
        )


def _foreign(directory: Path) -> UsageError:
    return UsageError(
        f"{directory} holds a station that `mss-station dev` did not create, and is left unchanged; choose a new "
        f"directory, or start this station with: mss-station run {quoted(directory)}"
    )


def relay_port(directory: Path, reservations: ExitStack) -> int:
    """Return the port that the relay had in the last run, or else a free one."""
    last = re.fullmatch(rf"ws://{re.escape(LOOPBACK)}:(\d+)", Admin(directory).settings.get("relays").text)
    return int(last[1]) if last else reservations.enter_context(closing(ReservedPort())).number


def announce_relay(directory: Path, port: int) -> str:
    """Put the URL of the relay at `port` into the settings and the credentials in `directory`, and return it."""
    admin, url = Admin(directory), f"ws://{LOOPBACK}:{port}"
    if admin.settings.get("relays").text != url:
        admin.settings.set("relays", url)
        for host in admin.hosts.list():
            with suppress(KeyFileError):  # the file was moved to a device, or the host was revoked
                refresh_credential(directory, directory / f"{host.name}.toml")
    return url


def is_restricted(directory: Path) -> bool:
    """Return whether only some hosts may send direct messages to all others."""
    return Admin(directory).settings.get("may-send-direct").text != EVERYBODY


def trusted_hosts(directory: Path) -> tuple[str, ...]:
    """Return the members of the host group into which `provide` puts hosts; none if it does not."""
    admin = Admin(directory)
    groups = admin.groups.list() if admin.settings.get(AUTO_TRUST).value == "on" else ()
    return next((group.hosts for group in groups if group.name == TRUSTED), ())


def provide(directory: Path, hosts: Iterable[str], topics: Iterable[str]) -> list[str]:
    """Enrol the hosts and add the topics that do not exist yet. Return warnings."""
    admin = Admin(directory)
    warnings: list[str] = []
    known_topics = {topic.name for topic in admin.topics.list()}
    everybody = None if admin.settings.get("topic-default").value == EVERYBODY else [EVERYBODY]
    for topic in dict.fromkeys(topics):
        if topic not in known_topics:
            warnings += admin.topics.add(topic, send=everybody, receive=everybody).warnings
    known = {host.name: host for host in admin.hosts.list()}
    for name in dict.fromkeys(hosts):
        file = credential_path(directory, name)
        if name not in known:
            warnings += admin.hosts.enrol(name, out=file, auto_trust=True).warnings
        elif known[name].revoked:
            warnings.append(str(was_revoked(name)))
        elif not file.exists():  # it may have been moved to a device, which a new key would lock out
            warnings.append(
                f"host {name} is enrolled, but {file} is missing; to replace its key: mss-station hosts rekey "
                f"{quoted(directory)} {name} --out {quoted(file)}"
            )
    return warnings
