"""The `roamcast-audit` command. This file is also the entry point for spark-submit.

Only the standard library is imported at the top, so `--help` and usage errors work without the `audit` extra.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import signal
import sys
import tempfile
import traceback
from collections.abc import Sequence
from contextlib import AbstractContextManager, closing, suppress
from importlib.metadata import version
from importlib.util import find_spec
from pathlib import Path
from types import FrameType
from typing import TYPE_CHECKING, NoReturn

from roamcast.analytics.model import kept_tables
from roamcast.analytics.model.days import WHOLE, parse_days, today
from roamcast.analytics.storage.locations import Location, UnsupportedLocation, check_apart
from roamcast.middleware.model.message_keys import read_key
from roamcast.transport.extras import how_to_install
from roamcast.transport.signal_handlers import restoring_handlers
from roamcast.transport.url_secrets import redact_urls
from roamcast.transport.values import choice_argument, tidy

if TYPE_CHECKING:
    from roamcast.analytics.engines.interface import Engine, LineWriter

USAGE_ERROR = 2
COULD_NOT_RUN = 3
ENGINES = ("spark", "local")

DESCRIPTION = """\
Check one day of station delivery logs, and any agent journals, for lost, duplicated
and reordered messages. Each finding names the messages, the host, the stations and
the log positions. Earlier provisional days are audited again if more logs have arrived.
"""

TABLES = """\
The tables for queries, including that of deliveries, go to OUT/warehouse by default.
None of these options changes the checks or the report's figures.
"""

EPILOG = """\
exit codes:
  0  clean
  1  a delivery guarantee was violated
  2  usage error, or no installed package serves a URL
  3  the audit could not run
  4  undecided: evidence is missing or cannot be trusted
A violation in any audited day gives 1, also if late logs show it in an earlier day.

examples:
  roamcast-audit --logs /mnt/logs --out /var/lib/audit
  roamcast-audit --logs /mnt/logs --out /var/lib/audit --engine local --date all
  roamcast-audit --logs /mnt/logs --out /var/lib/audit --date 2024-03-01..yesterday
  spark-submit --master spark://HOST:7077 PATH/roamcast/analytics/cli.py \\
      --logs s3://bucket/logs --out s3://bucket/audit
  roamcast-audit --out /var/lib/audit --date 2024-03-05 --message backend/393246027/21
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
    add("--logs", metavar="DIR", help="directory or URL to which the stations upload logs; required for an audit")
    add("--out", required=True, metavar="DIR", help="output directory or URL; the report is DIR/DATE/report.html")
    add(
        "--date",
        metavar="DATE",
        help="UTC day as YYYY-MM-DD or YYYYMMDD, `yesterday` (default), a range FROM..TO, or `all` for all logs",
    )
    add("--group", metavar="NAME", help="group to audit; required if the directory has logs of several groups")
    add(
        "--engine",
        type=choice_argument(ENGINES),
        choices=ENGINES,
        default="spark",
        help="`local` needs no Java (default: %(default)s)",
    )
    add("--master", metavar="URL", help="Spark master or sc:// URL (default: from Spark's settings, else local[*])")
    add("--keys", type=Path, metavar="FILE", help="trust only the keys in FILE, written by `mss-station logs keys`")
    add("--staging", metavar="DIR", help="directory for intermediate tables (default: OUT/.staging, or the executors)")
    add("--metrics", type=Path, metavar="FILE", help="also write OUT/metrics.prom to this local file, for Prometheus")
    add("--explain", action="store_true", help="print the SQL, the rows and the seconds of each step to stderr")
    add = result.add_argument_group("tables", TABLES).add_argument
    add(
        "--no-delivery-rows",
        action="store_true",
        help="leave the table of deliveries, OUT/warehouse/deliveries, empty to save space, unless the day has rows",
    )
    add(
        "--deliveries",
        action="store_true",
        help="for debugging, also export raw deliveries by log position to OUT/deliveries; queries do not need this",
    )
    add(
        "--tables",
        type=choice_argument(kept_tables.CHOICES),
        choices=kept_tables.CHOICES,
        default="all",
        help="the audit's own working tables to keep in OUT/DATE/tables, which does not affect OUT/warehouse; "
        "--host and --message need `timelines` or `all` (default)",
    )
    add = result.add_mutually_exclusive_group().add_argument
    add("--message", type=_message, metavar="KEY", help="print the timeline of a message, given by its key or SLOT:N")
    add("--host", metavar="NAME", help="print the timeline of a host from an audited day")
    result.add_argument("--version", action="version", version=f"roamcast-audit {version('roamcast')}")
    return result


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    arguments = sys.argv[1:] if arguments is None else arguments
    try:
        with restoring_handlers():
            return _run(_parse(arguments))
    except UnsupportedLocation as error:
        return _fail(str(error), USAGE_ERROR)
    except ImportError as error:  # the dependencies are imported on first use
        return _fail(_describe_missing(error))
    except KeyboardInterrupt:
        return _fail("stopped", 130)
    except SystemExit:
        raise
    except BaseException as error:  # Python would exit with 1, which means "violated"
        return _fail(redact_urls(_describe_unexpected(error), *arguments))


def _run(options: argparse.Namespace) -> int:
    signal.signal(signal.SIGTERM, _exit_on_signal)
    from roamcast.analytics.command import FAILURES

    try:
        return _audit(options) if options.message is None and options.host is None else _show_timeline(options)
    except FAILURES as error:
        return _fail(redact_urls(_describe(error), options.logs or "", options.out, options.staging or ""))


def _parse(arguments: Sequence[str]) -> argparse.Namespace:
    """Return the options, with `days` as a list of days or of `WHOLE`, or exit with a usage error."""
    options = parser().parse_args(arguments)
    try:
        options.days = parse_days("yesterday" if options.date is None else tidy(options.date).lower(), today())
    except ValueError as error:
        parser().error(f"--date: {error}")
    if options.message is not None or options.host is not None:
        if len(options.days) > 1:
            parser().error("--date: a timeline comes from one day, not from a range")
        return options
    if options.metrics and options.days == [WHOLE]:
        parser().error("--metrics describes audited days, so it cannot be used with --date all")
    if options.metrics and (options.metrics.is_dir() or not options.metrics.parent.is_dir()):
        parser().error("--metrics must name a local file in a directory that exists")
    if options.logs is None:
        parser().error("the following arguments are required: --logs")
    if options.engine == "local" and options.staging and Location(options.staging).local_path is None:
        parser().error("--staging must be a local directory with --engine local")
    try:
        check_apart(options.logs, out=options.out, staging=options.staging, metrics=options.metrics)
    except ValueError as error:
        parser().error(str(error))
    return options


def _message(text: str) -> tuple[int, int] | tuple[str, int, int]:
    if match := re.fullmatch(r"([0-9]{1,4}):([0-9]{1,15})", tidy(text)):
        return int(match[1]), int(match[2])
    if key := read_key(text.strip()):
        return key
    raise argparse.ArgumentTypeError(f"{text!r} is neither a key, such as ada/393246027/21, nor an id, such as 2:651")


def _audit(options: argparse.Namespace) -> int:
    from roamcast.analytics.command import Audit, Request
    from roamcast.analytics.model.verdict import CLEAN, EXIT_CODES, VIOLATED
    from roamcast.analytics.overview.publish import INDEX
    from roamcast.analytics.progress import Progress
    from roamcast.analytics.report import retention
    from roamcast.analytics.report.plain import UNPUBLISHED, headline, text
    from roamcast.analytics.report.publish import HTML, JSON
    from roamcast.analytics.storage.outputs import open_output

    request = Request(
        logs=options.logs,
        day=options.days[0],
        last_day=options.days[-1],
        group=options.group,
        keys=options.keys,
        deliveries=options.deliveries,
        delivery_rows=not options.no_delivery_rows,
        metrics=options.metrics,
        tables=options.tables,
    )
    output = open_output(options.out, _warn)
    if options.engine == "local":  # whether Hadoop serves the logs is known only once Spark has started
        Location(options.logs).open()
    with closing(Progress()) as progress, output.locked(), _engine(options, progress) as engine:
        engine.explain = progress.write if options.explain else None

        def on_reopened(day: str, verdict: str) -> None:
            progress.close()
            _print(f"{day} again: {verdict}")
            if verdict == VIOLATED:
                with output.open(f"{day}/{JSON}") as file:
                    _print(f"  {json.loads(file.read())['sentence']}")

        def on_kept(reason: str) -> None:
            progress.close()
            _warn(reason)

        verdicts, has_published = set(), False
        for report in Audit(engine, output, request, progress).reports(on_reopened, on_kept):
            progress.close()
            verdicts.add(report["verdict"])
            days = [each["day"] for each in report["reopened"] if each["new_violations"]] + [report["day"]]
            pages = [output.shown(f"{day}/{HTML}") for day in days if report["published"]]
            has_published |= report["published"]
            if len(options.days) == 1:
                _print(text(report, pages))
            elif not pages:
                _print(f"{headline(report)}\n  {UNPUBLISHED}")
            else:
                _print(headline(report) + ("" if report["verdict"] == CLEAN else f"\n  see {' and '.join(pages)}"))
    if len(options.days) > 1 and has_published:
        if settled := retention.sentence(report):
            _print(f"\n{settled}")
        _print(f"\nwritten:\n  {output.shown(INDEX)}")
    return EXIT_CODES[VIOLATED] if VIOLATED in verdicts else max(EXIT_CODES[verdict] for verdict in verdicts)


def _engine(options: argparse.Namespace, progress: LineWriter) -> AbstractContextManager[Engine]:
    out = Location(options.out).local_path
    scratch = tempfile.gettempdir() if out is None else os.path.join(out, ".staging")
    if options.staging:
        scratch = Location(options.staging).local_path or scratch
    if options.engine == "local":
        from roamcast.analytics.engines.local import LocalEngine

        return LocalEngine(scratch)
    from roamcast.analytics.engines.spark.engine import SparkEngine
    from roamcast.analytics.overview.workload import events_ahead

    progress("starting Spark")
    events = events_ahead(options.logs, options.out, options.days[0])
    return SparkEngine.started(scratch, master=options.master, staging=options.staging, events=events)


def _show_timeline(options: argparse.Namespace) -> int:
    from roamcast.analytics.engines.local import LocalEngine
    from roamcast.analytics.progress import Progress
    from roamcast.analytics.report.timeline import NotInTables, Timelines
    from roamcast.analytics.storage.outputs import open_output

    try:
        with LocalEngine() as engine:
            engine.explain = Progress().write if options.explain else None
            timelines = Timelines(engine, open_output(options.out), options.days[0])
            match options.message:
                case (slot, n):
                    _print(timelines.of_message(slot, n))
                case key:
                    _print(timelines.of_key(*key) if key else timelines.of_host(options.host))
    except NotInTables as error:
        return _fail(str(error))
    return 0


def _print(text: str) -> None:
    try:
        encoding = sys.stdout.encoding or "utf-8"  # it may lack a character, such as that for "micro"
        print(text.encode(encoding, "backslashreplace").decode(encoding), flush=True)
    except BrokenPipeError:  # the report is already on disk
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def _fail(reason: str, code: int = COULD_NOT_RUN) -> int:
    _warn(reason)
    return code


def _warn(reason: str) -> None:
    # The reason may quote names from untrusted logs.
    printable = "".join(character if character.isprintable() else ascii(character)[1:-1] for character in reason)
    with suppress(OSError):  # the exit code must survive a full disk or a closed pipe
        sys.stderr.write(f"roamcast-audit: {printable}\n")


def _exit_on_signal(number: int, _frame: FrameType | None) -> NoReturn:
    sys.exit(_fail("stopped", 128 + number))


def _describe(error: BaseException) -> str:
    if isinstance(error, MemoryError):
        return "not enough memory on this machine; see --engine and --master"
    if isinstance(error, OSError) and error.filename:
        return f"{error.filename}: {error.strerror}"
    return str(error)


def _describe_missing(error: ImportError) -> str:
    """Return a remedy that puts no second Spark beside an existing one."""
    if not isinstance(error, ModuleNotFoundError):  # pyarrow, for one, does not tell pip which numpy it needs
        return (
            f"the installed libraries do not work together ({error}); "
            "upgrade the one that is too old, or install the audit in a new virtual environment"
        )
    if error.name == "duckdb":
        return "--engine local, --host and --message need DuckDB, which is not installed; run: pip install duckdb"
    return f"a dependency is missing ({error}); {how_to_install('audit-cluster' if find_spec('pyspark') else 'audit')}"


def _describe_unexpected(error: BaseException) -> str:
    frame = traceback.extract_tb(error.__traceback__)[-1]
    return (
        f"unexpected {type(error).__name__} in {frame.filename}, line {frame.lineno} ({error}); "
        "run the command again, and report a bug if the error recurs"
    )


if __name__ == "__main__":
    sys.exit(main())
