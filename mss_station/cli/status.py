"""`mss-station status` and `mss-station health`: the state of a running station, in detail and as one verdict."""

from __future__ import annotations

import argparse
import json
import sys
import time
from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.cli.arguments import Commands, add_command, check_station_directory
from roamcast.mss_station.cli.output import ExitCode, Result
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.cli.status_host import format_host
from roamcast.mss_station.cli.status_text import format_status
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.monitoring.health import ANSWER_TIMEOUT_S, Health, ProblemKind, Reason, ask_health
from roamcast.mss_station.requests.answers import PAGE_DEFAULT, PAGE_MAX, ask_status
from roamcast.mss_station.system.markers import (
    DEVELOPMENT_MARKER,
    STATION_FILE,
    damage_advice,
    how_to_start,
    is_locked,
    quoted,
)
from roamcast.transport.plain_text import printable
from roamcast.transport.values import seconds_argument

STOPPED_JSON: Final = Result(json.dumps({"running": False}), ExitCode.FAILED)
MESSAGES_SHOWN: Final = 20
TIMEOUT_S_MAX: Final = 86_400
POLL_S: Final = 0.1
LAST_ANSWER_S: Final = 2.0
"""The time that a station gets to answer even at the end of `--wait`, unless `--timeout` is shorter."""
NOTICE_AFTER_S: Final = 5.0
"""The time after which `--wait` says what it waits for, so that a mistyped directory does not look like a hang."""
LIVE_PAUSE_S: Final = 3.0
"""The time that `--wait` gives a ready station to end the pause of live messages that follows every start."""


def add_parsers(commands: Commands) -> None:
    """Add the `status` and `health` commands."""
    status = add_command(
        commands,
        "status",
        show_status,
        SUMMARIES["status"],
        "The output covers the store, links to peers, hosts, configuration and counters. It contains no secrets and no "
        "message bodies. In a large fleet the text lists only the hosts with problems, and --json lists all. The exit "
        "code is 3 if the station is stopped.",
        example="/var/lib/s1 --host ada",
        directory="Directory of the station.",
    )
    add = status.add_mutually_exclusive_group().add_argument
    add(
        "--host",
        metavar="NAME",
        type=str.strip,
        help="Show where and when this host was last heard, and which messages wait for it. Any station can tell.",
    )
    add("--all-hosts", action="store_true", help="List every host of this station. This is the default with --json.")
    add("--summary", action="store_true", help="List only hosts with problems. This is the default without --json.")
    status.add_argument(
        "--limit",
        type=int,
        metavar="N",
        help=f"With --host, list up to this many messages (default {MESSAGES_SHOWN}, or {PAGE_DEFAULT} with --json; "
        f"at most {PAGE_MAX}).",
    )
    status.add_argument("--after", metavar="PLACE", help="With --host, continue at the place that the last page gave.")

    health = add_command(
        commands,
        "health",
        show_health,
        SUMMARIES["health"],
        "The first line is `ready`, or `not ready` with the reason. Further lines name problems that do not stop "
        "messages. The exit code is 0 if the station is ready, 1 if it runs but accepts no messages, 2 if DIR is "
        "not a station directory or an option is wrong, and 3 if the station is stopped or does not answer.",
        example="/var/lib/s1 --wait 60",
        directory="Directory of the station.",
    )
    health.add_argument(
        "--timeout",
        type=seconds_argument,
        default=ANSWER_TIMEOUT_S,
        metavar="SECONDS",
        help=f"Time to wait for the station's answer (default {ANSWER_TIMEOUT_S:g}).",
    )
    health.add_argument(
        "--wait",
        type=seconds_argument,
        metavar="SECONDS",
        help="Wait up to this long for the station to become ready, even if DIR does not exist yet. The time may "
        "have a unit, as in 2m, and is at most a day. If it runs out, the output and the exit code are those of the "
        "last check. A station pauses live messages after a start, so the command also waits up to "
        f"{LIVE_PAUSE_S:g} s for that pause to end. After `mss-station dev`, it also waits for the HTTP API, the "
        "bridge and backend.env.",
    )


def show_status(options: argparse.Namespace) -> str | Result:
    """Return the status of the station, or a notice with exit code 3 if it is stopped."""
    if options.host is None and (options.limit is not None or options.after is not None):
        raise UsageError("--limit and --after page the messages of one host, so they need --host NAME")
    if options.limit is not None and not 1 <= options.limit <= PAGE_MAX:
        raise UsageError(f"--limit must be from 1 to {PAGE_MAX}; use --after to get further pages")
    if not options.dir.is_dir():
        raise UsageError(f"{options.dir} is not a station directory: it is not a directory")
    if options.json and not (options.dir / STATION_FILE).exists():  # scripts poll a directory that `join` is creating
        return STOPPED_JSON
    summary = options.summary or not (options.json or options.all_hosts)
    check_station_directory(options.dir)
    limit = options.limit or (PAGE_DEFAULT if options.json else MESSAGES_SHOWN)
    status = ask_status(options.dir, summary=summary, host=options.host, after=options.after, limit=limit)
    if options.json and status is None and (advice := damage_advice(options.dir)) is not None:
        return Result(json.dumps({"running": False, "damage": advice}), ExitCode.FAILED)
    if options.json:
        return STOPPED_JSON if status is None else json.dumps({"running": True, **status}, indent=1)
    if status is None:
        text = f"no station runs on {options.dir}: stopped; {how_to_start(options.dir)}"
        return Result(text, ExitCode.FAILED)
    try:
        if "host" not in status:
            return format_status(status, all_hosts=options.all_hosts)
        command = f"mss-station status {quoted(options.dir)} --host {options.host}"
        return format_host(status, command if options.limit is None else f"{command} --limit {limit}")
    except KeyError:
        from roamcast.transport.version import package_version  # its import is slow

        if (version := status["station"]["version"]) == package_version():
            raise
        raise Error(f"the station still runs release {version}; restart it with this one, or pass --json") from None


def show_health(options: argparse.Namespace) -> Result:
    """Return the station's health, with an exit code that tells whether it accepts messages."""
    if not 0 < options.timeout <= TIMEOUT_S_MAX:
        raise UsageError("--timeout must be more than 0 and at most a day")
    if options.wait is None:
        health = _check_health(options.dir, options.timeout)
    elif 0 <= options.wait <= TIMEOUT_S_MAX:
        health = _await_ready(options.dir, options.timeout, options.wait)
    else:
        raise UsageError("--wait must be at least 0 and at most a day")
    codes = {None: ExitCode.OK, Reason.STOPPED: ExitCode.FAILED, Reason.STUCK: ExitCode.FAILED}
    lines = [str(health), *(printable(f"problem ({each.kind}): {each.text}") for each in health.problems)]
    text = json.dumps(health.to_json(), indent=1) if options.json else "\n".join(lines)
    return Result(text, codes.get(health.reason, ExitCode.PROBLEM_FOUND))


def _check_health(directory: Path, timeout_s: float) -> Health:
    check_station_directory(directory)
    return ask_health(directory, timeout_s)


def _check_started(directory: Path, timeout_s: float) -> Health:
    """Return the station's health, but not that it is ready while `mss-station dev` has yet to finish the directory."""
    health = _check_health(directory, timeout_s)
    if health.ready and is_locked(directory / DEVELOPMENT_MARKER):
        return Health(Reason.STARTING, "`mss-station dev` is still starting the HTTP API or the bridge")
    return health


def _await_ready(directory: Path, timeout_s: float, wait_s: float) -> Health:
    """Check the station until it is ready or `wait_s` has passed, and return the last result."""
    start = time.monotonic()
    ready_at: float | None = None
    has_explained = False
    try:
        while (left := start + wait_s - time.monotonic()) > 0:
            try:
                health = _check_started(directory, min(timeout_s, left))
            except (Error, OSError) as error:  # the station is being created, restarts, or is busy
                health = Health(Reason.STARTING, str(error))
            now = time.monotonic()
            if health.ready:
                ready_at = now if ready_at is None else ready_at
                refuses_live = any(problem.kind is ProblemKind.LIVE_REFUSED for problem in health.problems)
                if not refuses_live or now - ready_at >= LIVE_PAUSE_S:
                    return health
            elif not has_explained and now - start >= NOTICE_AFTER_S:
                has_explained = True
                # The text for a stopped station advises starting it, which the caller has probably just done.
                cause = f"no station runs on {directory} yet" if health.reason is Reason.STOPPED else health.text
                print(printable(f"mss-station: waiting up to {wait_s:g} s: {cause}"), file=sys.stderr)
            time.sleep(POLL_S)
        return _check_started(directory, min(timeout_s, LAST_ANSWER_S))
    except KeyboardInterrupt:
        raise Error("interrupted before the station was ready") from None
