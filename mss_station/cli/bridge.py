"""`mss-station bridge`: the PostgreSQL bridge. Its code is imported late, because it needs the `backend` extra."""

from __future__ import annotations

import argparse
import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

from roamcast.middleware.model.settings import DAY, SECOND
from roamcast.mss_station.cli.arguments import Commands, add_command
from roamcast.mss_station.cli.output import ExitCode
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.cli.process_log import start_logging
from roamcast.mss_station.cli.run import add_log_options, http_argument
from roamcast.mss_station.errors import UsageError
from roamcast.transport.identity.credential import read_credential
from roamcast.transport.limits import INT64_MAX, TOPIC_BYTES_MAX
from roamcast.transport.values import count_argument, read_size, seconds_argument, tidy

if TYPE_CHECKING:
    from roamcast.mss_station.backend.bridge.hold_api import HoldApi
    from roamcast.mss_station.backend.bridge.usage import Usage

VARIABLE: Final = "ROAMCAST_DATABASE"
KEEP_S_MAX: Final = 36_500 * DAY // SECOND
FINISHED_BYTES_WITH_HOLDS: Final = 1 << 30


def add_parsers(commands: Commands) -> None:
    """Add the `bridge` command."""
    parser = add_command(
        commands,
        "bridge",
        bridge,
        SUMMARIES["bridge"],
        "Run two or more with the same arguments: one is active, and the others stand by. A bridge creates its "
        "schema, waits for the database and the stations, logs to standard error, and runs until SIGTERM or SIGINT. "
        "It needs the `backend` extra.",
        example="backend.toml --database postgresql://app@db/app --subscribe 'pos.*'",
        directory=None,
        json=None,
    )
    parser.add_argument("credential", type=Path, metavar="CREDENTIAL", help="The credential of the backend's host.")
    parser.add_argument(
        "--database",
        type=os.fsencode,  # errors quote text arguments
        metavar="URL",
        help=f"The database, as a URL or a connection string (default: ${VARIABLE}, which other users cannot see).",
    )
    parser.add_argument(
        "--schema", type=tidy, default="roamcast", metavar="NAME", help="The schema to use (default %(default)s)."
    )
    parser.add_argument(
        "--subscribe",
        type=_topic_argument,
        action="extend",
        nargs="+",
        default=[],
        metavar="TOPIC",
        help="Receive these topics, and end the subscriptions to all others. Repeatable.",
    )
    parser.add_argument(
        "--keep",
        type=seconds_argument,
        default="1d",
        metavar="DURATION",
        help="Delete finished rows after this time (default %(default)s).",
    )
    parser.add_argument(
        "--keep-unclaimed",
        type=seconds_argument,
        default="7d",
        metavar="DURATION",
        help="Keep an outbox row for this time if no worker claims its outcome (default %(default)s).",
    )
    parser.add_argument(
        "--finished-bytes-max",
        type=_size_argument,
        metavar="SIZE",
        help="Delete each table's oldest finished rows beyond this size (default 1GiB with --hold-api, and otherwise "
        "0, no limit).",
    )
    parser.add_argument(
        "--inbox-max",
        type=count_argument,
        default=0,
        metavar="ROWS",
        help="Leave messages at the stations while this many inbox rows wait for workers, and keep no more finished "
        "ones than that (default 0, no limit).",
    )
    parser.add_argument(
        "--inbox-bytes-max",
        type=_size_argument,
        default=0,
        metavar="SIZE",
        help="Likewise for the size of their bodies and headers, such as 1GiB (default 0, no limit).",
    )
    _add_hold_options(parser)
    parser.add_argument("--migrate", action="store_true", help="Only create or migrate the schema, and exit.")
    parser.add_argument(
        "--take-over",
        action="store_true",
        help="Replace another state with which this host has attached, such as the file of a plain agent.",
    )
    parser.add_argument(
        "--session-pooler",
        action="store_true",
        help="Accept a connection pooler or proxy. It must give each client one session of its own.",
    )
    parser.add_argument(
        "--http",
        type=http_argument,
        metavar="ADDRESS:PORT",
        help="Serve /metrics, /healthz and /readyz here, without authentication (default off).",
    )
    add_log_options(parser)


def _add_hold_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "--hold-api",
        type=os.fsencode,  # errors quote text arguments
        metavar="URL,...",
        help="Hold back a sender that has filled its share of the inbox, through any of these HTTP APIs (default off).",
    )
    add("--hold-token-file", type=Path, metavar="FILE", help="A file with a token that has the scope hold there.")
    add("--ca-file", type=Path, metavar="FILE", help="Trust these certificates for the APIs (default: the system's).")
    add(
        "--share-max",
        type=count_argument,
        metavar="ROWS",
        help="One sender's share of waiting and failed rows (default 1000, or a twentieth of --inbox-max if less).",
    )
    add(
        "--share-bytes-max",
        type=_size_argument,
        metavar="SIZE",
        help="Likewise for their size (default 4MiB, or a twentieth of --inbox-bytes-max if less).",
    )


def _topic_argument(text: str) -> str:
    topic = text.strip()
    if not topic or not topic.isprintable() or len(topic.encode()) > TOPIC_BYTES_MAX:
        raise argparse.ArgumentTypeError(f"a topic's name must have 1 to {TOPIC_BYTES_MAX} printable bytes")
    return topic


def _size_argument(text: str) -> int:
    if (size := read_size(text)) is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not a size; write for example 500MB or 1GiB")
    return size


def _read_holds(options: argparse.Namespace) -> tuple[HoldApi, Usage] | tuple[None, None]:
    """Return the client for holds, and a sender's share. Raises UsageError, KeyFileError."""
    from roamcast.mss_station.backend.bridge.hold_api import HoldApi
    from roamcast.mss_station.backend.bridge.usage import Usage, share_of
    from roamcast.mss_station.setup.peer_apis import peer_url

    if options.hold_api is None:
        for name in ("hold_token_file", "ca_file", "share_max", "share_bytes_max"):
            if getattr(options, name) is not None:
                raise UsageError(f"--{name.replace('_', '-')} needs --hold-api, the URL of a station's HTTP API")
        return None, None
    if options.hold_token_file is None:
        raise UsageError("--hold-api needs --hold-token-file, a file with a token that has the scope hold")
    if not all(each is None or 0 < each <= INT64_MAX for each in (options.share_max, options.share_bytes_max)):
        raise UsageError(f"--share-max and --share-bytes-max must be from 1 to {INT64_MAX}")
    given = Usage(options.share_max or 0, options.share_bytes_max or 0)
    share = share_of(given, Usage(options.inbox_max, options.inbox_bytes_max))
    typed = os.fsdecode(options.hold_api).replace(",", " ").split() or [""]
    urls = [peer_url(url, "each part of --hold-api") for url in typed]
    return HoldApi(urls, options.hold_token_file, options.ca_file), share


def bridge(options: argparse.Namespace) -> int:
    """Run the bridge until SIGTERM or SIGINT, or only migrate its schema."""
    from roamcast.mss_station.backend.bridge import process
    from roamcast.mss_station.backend.bridge.database import Database
    from roamcast.mss_station.backend.bridge.progress import Options

    url = os.environ.get(VARIABLE, "") if options.database is None else os.fsdecode(options.database)
    if not url.strip():
        raise UsageError(f"a bridge needs a database; pass --database URL, or set {VARIABLE}")
    for name, seconds in (("--keep", options.keep), ("--keep-unclaimed", options.keep_unclaimed)):
        if not 0 <= seconds <= KEEP_S_MAX:
            raise UsageError(f"{name} must be from 0 to 36500d")
    hold_api, share = _read_holds(options)
    finished_bytes = 0 if hold_api is None else FINISHED_BYTES_WITH_HOLDS
    chosen = Options(
        file=options.credential,
        database=Database(url, options.schema),
        credential=read_credential(options.credential),
        subscribe=tuple(options.subscribe),
        keep_s=options.keep,
        keep_unclaimed_s=options.keep_unclaimed,
        take_over=options.take_over,
        session_pooler=options.session_pooler,
        inbox_max=options.inbox_max,
        inbox_bytes_max=options.inbox_bytes_max,
        finished_bytes_max=finished_bytes if options.finished_bytes_max is None else options.finished_bytes_max,
        hold_api=hold_api,
        share=share,
    )
    start_logging(options.log_level, options.log_format)
    if options.migrate:
        process.migrate(chosen)
    else:
        process.run(chosen, options.http)
    return ExitCode.OK
