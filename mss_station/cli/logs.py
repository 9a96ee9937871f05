"""`mss-station logs`: verify, upload and show the delivery log of a running or stopped station."""

from __future__ import annotations

import argparse
import json
import re
import sys
from dataclasses import asdict
from pathlib import Path

from roamcast.middleware.errors import Error
from roamcast.mss_station.cli.arguments import Commands, add_command, add_group
from roamcast.mss_station.cli.output import ExitCode, Result, format_table, format_time
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import LOGS
from roamcast.mss_station.config.stored import read_group
from roamcast.mss_station.log.former import former_logs
from roamcast.mss_station.log.heads import read_heads
from roamcast.mss_station.log.listing import describe, format_listing, list_events
from roamcast.mss_station.log.public_keys import keys_json_text
from roamcast.mss_station.log.upload import COPIED, NOT_CLOSED, REPAIRED, upload
from roamcast.mss_station.log.verify import verify_log
from roamcast.mss_station.store import STORE_NAME, read_entries, read_tail
from roamcast.mss_station.store.failures import damaged
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.files import StationInfo, write_new
from roamcast.transport.errors import DecodeError
from roamcast.transport.plurals import counted
from roamcast.transport.segment import read_segment
from roamcast.transport.segment.tail import decode_tail

HOW_TO_CLOSE = (
    "A running station closes its segment within 15 minutes, or when it is stopped. If this one was killed, start it "
    "first, and repeat the upload afterwards."
)


def add_parsers(commands: Commands) -> None:
    """Add the `logs` commands."""
    group = add_group(commands, "logs", SUMMARIES["logs"])
    add_command(
        group,
        "verify",
        verify,
        "Check the segments, hash chain and signatures of the delivery log.",
        "The command also checks that the log reaches the newest segment that the station has announced to the group. "
        "The exit code is 1 if it finds a problem.",
        example="/var/lib/s1",
    )
    parser = add_command(
        group,
        "upload",
        upload_segments,
        "Copy closed segments and the public keys to a destination for the audit.",
        "Segments that are already there are skipped, so an interrupted upload resumes. Each copy is read back and "
        "compared. The open segment is copied by a later upload, once it is closed. The logs of stations that this "
        "one has replaced in DIR are copied too; with --json, their segments have the key `station`.",
        example="/var/lib/s1 s3://bucket/logs",
    )
    parser.add_argument("dest", metavar="DEST", help="Destination: a directory, or a URL that fsspec supports.")
    parser.add_argument(
        "--repair", action="store_true", help="Read the segments that are already there, and replace damaged ones."
    )
    parser = add_command(
        group,
        "show",
        show_segment,
        "Print the events of one segment file, of a station or a journal.",
        "The first column is the row that the audit's report cites. A host's message has the `key` that "
        "applications know. The signature is not checked. The exit code is 1 if the file is torn or damaged; its "
        "intact events are printed.",
        example="/mnt/logs/fleet/s1-0000000000000001/00000007.rclog --rows 120-130",
        directory=None,
    )
    parser.add_argument("file", type=Path, metavar="FILE", help="A segment file.")
    parser.add_argument("--rows", type=_row_range, metavar="N[-M]", help="Print only this row or range of rows.")
    parser = add_command(
        group,
        "keys",
        show_keys,
        "Print the public signing keys of all current and former stations.",
        "`logs upload` stores the same data beside the segments. Pass a separate copy to `roamcast-audit --keys` to "
        "pin the keys.",
        example="/var/lib/s1 --out keys.json",
        json=None,
    )
    parser.add_argument("--out", type=Path, metavar="FILE", help="Write the keys to this file, which must not exist.")


def verify(options: argparse.Namespace) -> Result:
    """Check the delivery log and return one report per segment."""
    config, registry = read_group(options.dir)
    public_keys = _own_keys(config.info, registry)
    head = read_heads(read_entries(options.dir, [LOGS])).get(config.info.slot)
    reports = list(verify_log(options.dir, config.info, public_keys, head, _required_end(options.dir), _show_progress))
    code = ExitCode.PROBLEM_FOUND if any(report.problem for report in reports) else ExitCode.OK
    if options.json:
        return Result(json.dumps([asdict(report) for report in reports], indent=1), code)
    rows = [
        [report.seq, report.status, report.events, format_time(report.opened), report.problem or report.note]
        for report in reports
    ]
    return Result(format_table(["segment", "status", "events", "opened (UTC)", "remark"], rows) or "no segments", code)


def _own_keys(info: StationInfo, registry: ConfigRegistry) -> list[bytes]:
    """Return every public key that the station has signed with."""
    record = registry.record(info.id)
    return [bytes.fromhex(key) for key in (record.signing if record is not None else (info.signing_key,))]


def _required_end(path: Path) -> tuple[int, int]:
    """Return the segment number and event count that the store records as written. Raises StoreError."""
    tail = read_tail(path)
    try:
        return decode_tail(tail[0].events).reach if tail else (0, 0)
    except DecodeError as error:
        raise damaged(path / STORE_NAME, f"the tail of the delivery log: {error.reason}") from None


def upload_segments(options: argparse.Namespace) -> str:
    """Copy the closed segments that the destination lacks."""
    config, registry = read_group(options.dir)
    wall = Clock().wall()
    segments, rows = [], []
    for folder, writer in [(options.dir, config.info), *former_logs(options.dir, config.info, registry, wall)]:
        keys = keys_json_text(options.dir, writer, registry, wall)
        repair_keys = _own_keys(writer, registry) if options.repair else None
        for segment in upload(folder, writer, options.dest, keys, _show_progress, repair_keys=repair_keys):
            segments.append(segment)
            rows.append(asdict(segment) | ({} if folder == options.dir else {"station": writer.id}))
    if options.json:
        return json.dumps(rows, indent=1)
    copied = [segment.bytes for segment in segments if segment.state == COPIED]
    not_closed = sum(segment.state == NOT_CLOSED for segment in segments)
    repaired = sum(segment.state == REPAIRED for segment in segments)
    present = len(segments) - len(copied) - not_closed - repaired
    report = f"{counted(len(copied), 'segment')} copied ({sum(copied):,} bytes), {present} already present"
    report += f", {repaired} repaired" if repaired else ""
    return report + (f", {not_closed} not closed yet\n{HOW_TO_CLOSE}" if not_closed else "")


def show_segment(options: argparse.Namespace) -> Result:
    """Return the header and the events of a segment file."""
    try:
        segment = read_segment(options.file.read_bytes(), None)
    except DecodeError as error:
        detail = "" if error.reason == "not a log segment" else f": {error.reason}"
        raise Error(f"{options.file} is not a log segment{detail}; segments are the files named *.rclog") from None
    if options.rows and options.rows.start >= segment.events and not segment.reason:
        rows = f"its rows are 0 to {segment.events - 1}" if segment.events else "it has no events"
        raise Error(f"{options.file} has no row {options.rows.start}: {rows}")
    events = list_events(segment, options.rows or range(segment.events))
    code = ExitCode.PROBLEM_FOUND if segment.reason else ExitCode.OK
    if options.json:
        return Result(json.dumps({**describe(segment), "events": events}, indent=1), code)
    return Result(format_listing(segment, events), code)


def _row_range(text: str) -> range:
    if not (match := re.fullmatch(r"([0-9]+)(?:-([0-9]+))?", text)):
        raise argparse.ArgumentTypeError(f"{text!r} is not a row or a range of rows, such as 120 or 120-130")
    first, last = int(match[1]), int(match[2] or match[1])
    if last < first:
        raise argparse.ArgumentTypeError(f"{text!r} ends before it begins; write {last}-{first}")
    return range(first, last + 1)


def show_keys(options: argparse.Namespace) -> str:
    """Return the public signing keys, or write them to a file."""
    config, registry = read_group(options.dir)
    text = keys_json_text(options.dir, config.info, registry, Clock().wall())
    if options.out is None:
        return text.rstrip()
    write_new(options.out, text)
    return f"{options.out} written"


def _show_progress(text: str) -> None:
    if sys.stderr.isatty():
        sys.stderr.write(f"\r{text} ")
        sys.stderr.flush()
