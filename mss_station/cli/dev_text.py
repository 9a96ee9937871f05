"""The text that `mss-station dev` prints: what runs where, and what to try next."""

from __future__ import annotations

import shlex
import shutil
import sysconfig
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.config.profiles import BACKEND
from roamcast.mss_station.setup.development import is_restricted, trusted_hosts
from roamcast.mss_station.setup.development_backend import VARIABLES_FILE
from roamcast.mss_station.system.files import read_station
from roamcast.transport.plain_text import printable

NAMES_SHOWN: Final = 8
ENROLMENT: Final = 'POST $ROAMCAST_API/v1/hosts {"name": "phone-ID", "public_key": "KEY", "groups": ["phones"]}'


def describe_station(directory: Path, named: Sequence[str], http: str | None, relay: str | None) -> str:
    """Return the station's address, hosts and topics, and commands to try. The hosts in `named` come first."""
    files = _credentials(directory, named)
    lines = _table(_facts(directory, files, http, relay))
    has_variables = (directory / VARIABLES_FILE).exists()
    senders = list(files)
    if BACKEND in files and (has_variables or (is_restricted(directory) and not trusted_hosts(directory))):
        senders.remove(BACKEND)
        recipient = BACKEND
    else:
        recipient = (senders * 2)[1] if senders else ""
    commands, station, agent = _programs()
    if senders:
        commands.append([station, "status", directory])
        commands.append([agent, "send", files[senders[0]], "--to", recipient, "hello"])
        if recipient != BACKEND or not has_variables:  # a second agent would displace the backend
            commands.append([agent, "listen", files[recipient]])
    else:
        commands.append([station, "dev", directory, "--enrol", "ada", "bob"])
    lines += _section("Try this in another terminal:", map(_shell, commands))
    if senders:
        lines += _section("Or in Python:", _python(repr(str(files[senders[0]]))))
    return "\n".join(map(printable, lines))


def describe_backend(
    directory: Path, named: Sequence[str], http: str | None, relay: str, api: str, tables: str | None
) -> str:
    """Return the addresses of all parts, and a backend's first steps. `tables` names the bridge's schema, if any."""
    facts = _facts(directory, _credentials(directory, named), http, relay)
    facts["HTTP API"] = api
    if tables is not None:
        facts["Bridge"] = f"the host {BACKEND}, in {tables}"
    facts["Variables"] = str(directory / VARIABLES_FILE)
    lines = _table(facts)
    load = f"set -a; . {shlex.quote(facts['Variables'])}; set +a"
    lines += _section("Load the variables in your backend's terminal, or pass their file with --env-file:", [load])
    lines += _section("Your login enrols each device with the bearer token $ROAMCAST_TOKEN:", [ENROLMENT])
    commands, station, agent = _programs()
    commands.append([station, "dev", directory, "--enrol", "ada"])
    commands.append([agent, "send", directory / "ada.toml", "--to", BACKEND, "hello"])
    lines += _section("Send a message without an app:", map(_shell, commands))
    if tables is None:
        python = ["import os", *_python('os.environ["ROAMCAST_CREDENTIAL"]')]
        lines += _section(f"Receive the messages to `{BACKEND}` in Python:", python)
    else:
        query = 'psql "$ROAMCAST_DATABASE" -c "SELECT id, sender, state FROM $ROAMCAST_SCHEMA.inbox"'
        lines += _section(f"See the messages to `{BACKEND}`, which wait for your workers:", [query])
    return "\n".join(map(printable, lines))


def _credentials(directory: Path, named: Sequence[str]) -> dict[str, Path]:
    enrolled = dict.fromkeys(host.name for host in Admin(directory).hosts.list() if not host.revoked)
    names = [name for name in dict.fromkeys([*named, *enrolled]) if name in enrolled]
    return {name: file for name in names if (file := directory / f"{name}.toml").exists()}


def _facts(directory: Path, files: dict[str, Path], http: str | None, relay: str | None) -> dict[str, str]:
    facts = {
        "Address": read_station(directory).info.hosts,
        "Directory": str(directory),
        "Credentials": _some([file.name for file in files.values()]),
        "Topics": _some([topic.name for topic in Admin(directory).topics.list()]),
    }
    if trusted := trusted_hosts(directory):
        facts["Trusted"] = f"{_some(trusted)} (all rights, no quotas)"
    if relay is not None:
        facts["Relay"] = relay
    if http is not None:
        facts["Live page"] = http.replace("tcp://", "http://")
    return facts


def _some(names: Sequence[str]) -> str:
    omitted = len(names) - NAMES_SHOWN
    return (", ".join(names[:NAMES_SHOWN]) or "none") + (f" and {omitted} more" if omitted > 0 else "")


def _table(facts: dict[str, str]) -> list[str]:
    return ["", *(f"  {label + ':':<12} {value}" for label, value in facts.items())]


def _section(heading: str, lines: Iterable[str]) -> list[str]:
    return ["", heading, "", *(f"  {line}" for line in lines)]


def _python(credential: str) -> list[str]:
    return ["from roamcast.mh_agent import Agent", f"agent = Agent({credential})"]


def _shell(command: Iterable[object]) -> str:
    return shlex.join(map(str, command))


def _programs() -> tuple[list[list[object]], str, str]:
    """Return the commands that prepare a new terminal, and how `mss-station` and `mh-agent` are called there."""
    scripts = Path(sysconfig.get_path("scripts"))
    station, agent = "mss-station", "mh-agent"
    if (scripts / agent).exists() and shutil.which(agent) != str(scripts / agent):
        return [], str(scripts / station), str(scripts / agent)
    if (scripts / "activate").exists():
        return [[".", scripts / "activate"]], station, agent
    return [], station, agent
