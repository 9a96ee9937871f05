"""`mss-station doctor`: what stands between a group and production."""

from __future__ import annotations

import argparse
import json
import os
import textwrap
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from roamcast.mss_station.cli.arguments import Commands, add_command, check_station_directory
from roamcast.mss_station.cli.bridge import VARIABLE
from roamcast.mss_station.cli.changes import warn_if_incomplete
from roamcast.mss_station.cli.output import ExitCode, Result
from roamcast.mss_station.cli.overview import HELP_WIDTH, SUMMARIES
from roamcast.mss_station.config.settings import FAILOVER
from roamcast.mss_station.doctor.agents import check_agents
from roamcast.mss_station.doctor.availability import check_availability
from roamcast.mss_station.doctor.containment import check_containment
from roamcast.mss_station.doctor.credentials import check_certificate, check_tokens
from roamcast.mss_station.doctor.findings import Check, Finding, Group
from roamcast.mss_station.doctor.resources import check_resources
from roamcast.mss_station.setup.tokens import read_tokens
from roamcast.transport.plain_text import printable
from roamcast.transport.plurals import counted
from roamcast.transport.values import tidy

ALWAYS_MET: Final = (FAILOVER, "backlog-expiry")
"""The checks that no group can fail, and that `--accept` may name."""


def add_parsers(commands: Commands) -> None:
    """Add the `doctor` command."""
    add = add_command(
        commands,
        "doctor",
        doctor,
        SUMMARIES["doctor"],
        "The command checks permissions, quotas, stations, copies, relays, open files and memory, and prints "
        "each finding with the commands that fix it. It changes nothing. The exit code is 1 if there is a finding "
        "that is not accepted, and 3 if the station or the database does not answer. Advice does not change it.",
        example="/var/lib/s1 --token-file /etc/roamcast/tokens --accept open-topic:news",
    ).add_argument
    add(
        "--database",
        type=os.fsencode,  # errors quote text arguments
        metavar="URL",
        help=f"Also check the bridge's database and role (default: ${VARIABLE}). This needs the `backend` extra.",
    )
    add("--schema", type=tidy, default="roamcast", metavar="NAME", help="The bridge's schema (default %(default)s).")
    add("--token-file", type=Path, metavar="FILE", help="Also check the tokens of the HTTP API.")
    add(
        "--certificate",
        type=Path,
        action="append",
        default=[],
        metavar="FILE",
        help="Also check when this certificate chain ends. Repeatable.",
    )
    add(
        "--accept",
        type=_accepted_names,
        action="extend",
        default=[],
        metavar="CHECK[:SUBJECT]",
        help="Do not count a finding that is intended, by the name that the output gives it. Repeatable.",
    )


def _accepted_names(text: str) -> list[str]:
    names = [name.strip() for name in text.split(",")]
    if any(name.partition(":")[0] not in (*Check, *ALWAYS_MET) for name in names):
        raise argparse.ArgumentTypeError(f"{text!r} names no check; the checks are {', '.join(Check)}")
    return names


def doctor(options: argparse.Namespace) -> Result:
    """Return the findings, with exit code 1 unless all are accepted."""
    check_station_directory(options.dir)
    warn_if_incomplete(options.dir)
    found, unchecked = _examine(options)
    accepted = [each for each in found if each.check in options.accept or each.name in options.accept]
    findings = [each for each in found if each not in accepted and not each.is_advice]
    advice = [each for each in found if each not in accepted and each.is_advice]
    code = ExitCode.PROBLEM_FOUND if findings else ExitCode.OK
    if options.json:
        report = {"ok": not findings, "findings": findings, "accepted": accepted, "not_checked": unchecked}
        return Result(json.dumps(report | {"advice": advice}, indent=1, default=_as_json), code)
    return Result(_format(findings, advice, accepted, unchecked), code)


def _as_json(finding: Finding) -> dict[str, object]:
    return {"check": finding.check, "text": finding.text, "fix": finding.fix, "subject": finding.subject}


def _examine(options: argparse.Namespace) -> tuple[list[Finding], dict[str, str]]:
    """Return the findings, and for each part that was not checked, how to include it."""
    group = Group(options.dir)
    tokens = [] if options.token_file is None else read_tokens(options.token_file)
    on_resources, left_out = check_resources(group)
    findings = [*check_containment(group, tokens), *check_availability(group), *on_resources, *check_agents(group)]
    unchecked = {str(check): "start the station" for check in left_out}
    if options.token_file is None:
        unchecked["tokens"] = "pass --token-file FILE"
    else:
        findings += check_tokens(group, options.token_file, tokens)
    if not options.certificate:
        unchecked["certificate"] = "pass --certificate FILE"
    for path in options.certificate:
        findings += check_certificate(path, datetime.now(UTC))
    url = (os.environ.get(VARIABLE) or None) if options.database is None else os.fsdecode(options.database)
    if url is None:
        unchecked["database"] = f"pass --database URL, or set {VARIABLE}"
    else:
        from roamcast.mss_station.backend.bridge.database import Database  # its error names the missing extra
        from roamcast.mss_station.doctor.database import check_database

        findings += check_database(Database(url, options.schema))
    return findings, unchecked


def _format(
    findings: Sequence[Finding], advice: Sequence[Finding], accepted: Sequence[Finding], unchecked: dict[str, str]
) -> str:
    lines = []
    for each in (*findings, *advice):
        title = f"advice: {each.name}" if each.is_advice else each.name
        text = textwrap.wrap(each.text, HELP_WIDTH - 2, break_long_words=False, break_on_hyphens=False)
        lines += [title, *(f"  {line}" for line in text), *(f"    {command}" for command in each.fix), ""]
    lines += [f"accepted: {each.name}" for each in accepted]
    lines += [f"not checked: {part} ({remedy})" for part, remedy in unchecked.items()]
    lines.append(counted(len(findings), "finding") if findings else "no findings")
    return "\n".join(map(printable, lines))
