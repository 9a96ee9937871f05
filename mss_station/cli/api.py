"""`mss-station api`: the HTTP API's process. Its code is imported late, because it needs the `backend` extra."""

from __future__ import annotations

import argparse
from pathlib import Path

from roamcast.mss_station.cli.arguments import Commands, add_command
from roamcast.mss_station.cli.output import ExitCode
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.cli.process_log import start_logging
from roamcast.mss_station.cli.run import add_log_options, http_argument
from roamcast.mss_station.errors import UsageError
from roamcast.transport.values import seconds_argument


def add_parsers(commands: Commands) -> None:
    """Add the `api` command."""
    parser = add_command(
        commands,
        "api",
        api,
        SUMMARIES["api"],
        "Run it beside each station, as the station's user. It needs the `backend` extra. It answers /healthz, /readyz "
        "and /openapi.json without a token, logs every change to standard error, and runs until SIGTERM or SIGINT.",
        example="/var/lib/s1 --listen 127.0.0.1:8081 --token-file /etc/roamcast/tokens",
        directory="Directory of the station. It may still be empty.",
        json=None,
    )
    parser.add_argument(
        "--listen", type=http_argument, required=True, metavar="ADDRESS:PORT", help="Accept requests here."
    )
    parser.add_argument(
        "--token-file",
        type=Path,
        required=True,
        metavar="FILE",
        help="Bearer tokens, one per line: `TOKEN [admin]`, `TOKEN hold`, `TOKEN read [groups=GROUP,...] "
        "[prefix=TEXT]` or `TOKEN enrol groups=GROUP,... [prefix=TEXT] [may=revoke,erase]`, and optionally "
        "`label=LABEL` for the log. Changes take effect within a second.",
    )
    parser.add_argument(
        "--certificate", type=Path, metavar="FILE", help="Serve TLS with this certificate chain, in PEM format."
    )
    parser.add_argument(
        "--key", type=Path, metavar="FILE", help="The certificate's key, if it is in a file of its own."
    )
    parser.add_argument(
        "--behind-proxy",
        action="store_true",
        help="Serve plain HTTP on an address other than loopback, because a proxy provides TLS.",
    )
    parser.add_argument(
        "--wait",
        type=seconds_argument,
        default=10.0,
        metavar="TIME",
        help="Time for which a request waits for a station that is not up, before it gets 503 (default 10s).",
    )
    add_log_options(parser)


def api(options: argparse.Namespace) -> int:
    """Run the API until SIGTERM or SIGINT."""
    # `Admin` would import `offline` when the station first stops, which may be after an upgrade has replaced the files.
    from roamcast.mss_station.backend.api import process
    from roamcast.mss_station.requests import offline  # noqa: F401

    if options.key is not None and options.certificate is None:
        raise UsageError("--key needs --certificate")
    if not 0 <= options.wait <= 60:
        raise UsageError("--wait must be from 0 to 60 seconds")
    start_logging(options.log_level, options.log_format)
    process.run(
        options.dir,
        options.listen,
        options.token_file,
        certificate=options.certificate,
        key=options.key,
        behind_proxy=options.behind_proxy,
        wait_s=options.wait,
    )
    return ExitCode.OK
