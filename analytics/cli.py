"""The `roamcast-audit` command. This file is also the entry point for spark-submit.

Only the standard library is imported at the top, so `--help` and usage errors work without the `audit` extra.
"""

from __future__ import annotations

import argparse
import os
import signal
import sys
from collections.abc import Sequence
from contextlib import ExitStack, closing
from datetime import UTC, datetime, timedelta
from importlib.metadata import version
from pathlib import Path
from types import FrameType
from typing import NoReturn

from roamcast.analytics.model.days import WHOLE, today
from roamcast.transport.url_secrets import shown

COULD_NOT_RUN = 3

DESCRIPTION = """\
Check one day of station delivery logs, and any agent journals, for lost, duplicated
and reordered messages. Each finding names the messages, the host, the stations and
the log positions. Earlier provisional days are audited again if more logs have arrived.
"""

EPILOG = """\
exit codes:
  0  clean
  1  a delivery guarantee was violated
  2  usage error
  3  the audit could not run
  4  undecided: evidence is missing or cannot be trusted

examples:
  roamcast-audit --logs /mnt/logs --out /var/lib/audit
  roamcast-audit --logs /mnt/logs --out /var/lib/audit --engine local --date all
  spark-submit --master spark://HOST:7077 PATH/roamcast/analytics/cli.py \\
      --logs s3a://bucket/logs --out /mnt/audit
"""


def parser() -> argparse.ArgumentParser:
    """Build the argument parser."""
    result = argparse.ArgumentParser(
        prog="roamcast-audit",
        description=DESCRIPTION,
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = result.add_argument
    add("--logs", required=True, metavar="DIR", help="directory to which the stations upload logs; on Spark also a URL")
    add("--out", required=True, type=Path, metavar="DIR", help="output directory; the report is DIR/DATE/report.html")
    add("--date", metavar="DATE", help="UTC day as YYYY-MM-DD, or `all` for all logs in one run (default: yesterday)")
    add("--group", metavar="NAME", help="group to audit; required if the directory has logs of several groups")
    add("--engine", choices=("spark", "local"), default="spark", help="`local` needs no Java (default: %(default)s)")
    add("--master", metavar="URL", help="Spark master (default: from spark-submit or Spark's settings, else local[*])")
    add("--keys", type=Path, metavar="FILE", help="trust only the keys in FILE, written by `mss-station logs keys`")
    add("--staging", metavar="DIR", help="scratch directory shared by Spark's driver and tasks (default: OUT/.staging)")
    add("--deliveries", action="store_true", help="also export every delivery as Parquet to OUT/deliveries")
    add("--version", action="version", version=f"roamcast-audit {version('roamcast')}")
    return result


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    options = parser().parse_args(arguments)
    day = _parse_day(options.date)
    if "://" not in options.logs and options.out.resolve().is_relative_to(Path(options.logs).resolve()):
        parser().error("--out must be outside --logs, or reports would be read as logs")
    signal.signal(signal.SIGTERM, _exit_on_signal)
    try:
        from roamcast.analytics.command import FAILURES, Audit
        from roamcast.analytics.progress import Progress
    except ImportError as error:
        return _fail_for_dependency(error)
    try:
        with closing(Progress()) as progress, ExitStack() as resources:
            return Audit(options, resources, progress, _print).of(day)
    except ImportError as error:  # matplotlib is imported on first use
        return _fail_for_dependency(error)
    except FAILURES as error:
        return _fail(shown(_describe(error), options.logs, options.staging or ""))
    except KeyboardInterrupt:
        sys.stderr.write("roamcast-audit: stopped\n")
        return 130


def _print(text: str) -> None:
    try:
        print(text, flush=True)
    except BrokenPipeError:  # the report is already on disk
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def _fail(reason: str) -> int:
    # The reason may quote names from untrusted logs.
    printable = "".join(character if character.isprintable() else ascii(character)[1:-1] for character in reason)
    sys.stderr.write(f"roamcast-audit: {printable}\n")
    return COULD_NOT_RUN


def _fail_for_dependency(error: ImportError) -> int:
    return _fail(f"a dependency is missing ({error}): pip install 'roamcast[audit]'")


def _parse_day(argument: str | None) -> str:
    """Return the day to audit, or exit with a usage error."""
    now = today()
    if argument is None:
        return (now - timedelta(days=1)).isoformat()
    if argument == WHOLE:
        return argument
    try:
        day = datetime.strptime(argument, "%Y-%m-%d").replace(tzinfo=UTC).date()
    except ValueError:
        parser().error(f"--date: {argument!r} is not a valid date; use YYYY-MM-DD or `all`")
    if day >= now:
        parser().error(
            f"--date: {day} is not over yet (today is {now} in UTC); use --date all to audit all logs so far"
        )
    return day.isoformat()


def _exit_on_signal(number: int, _frame: FrameType | None) -> NoReturn:
    sys.stderr.write("roamcast-audit: stopped\n")
    sys.exit(128 + number)


def _describe(error: BaseException) -> str:
    if isinstance(error, MemoryError):
        return "not enough memory on this machine; see --engine and --master"
    if isinstance(error, OSError) and error.filename:
        return f"{error.filename}: {error.strerror}"
    return str(error)


if __name__ == "__main__":
    sys.exit(main())
