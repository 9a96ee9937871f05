"""Read a list of hosts: one name per line, or a table as a spreadsheet saves it."""

from __future__ import annotations

import csv
import io
import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from roamcast.mss_station.admin.batch import NewHost
from roamcast.mss_station.errors import InvalidHosts, UsageError
from roamcast.transport.identity.curve import is_key
from roamcast.transport.identity.toml_files import NAME as NAME_PATTERN
from roamcast.transport.text_files import TextError, checked_text
from roamcast.transport.values import tidy

SEPARATORS: Final = ",;\t|"
NAME: Final = "name"
PUBLIC_KEY: Final = "public_key"
GROUPS: Final = "groups"
COLUMNS: Final = {"name": NAME, "publickey": PUBLIC_KEY, "groups": GROUPS, "group": GROUPS}
"""The columns by heading, in lower case and without spaces, '_' and '-'."""
DOUBTFUL: Final = re.compile(r"key|public|pub.*key.*|groups?\W.*")
"""Headings that may mean one of the columns. Ignoring them could enrol hosts with wrong keys or permissions."""
SCIENTIFIC: Final = re.compile(r"\d([.,]\d+)?E\+\d+")
COMMENT: Final = re.compile(r"sep=.?|#(?!N/A$|[A-Z/0]+[!?]$).*")
"""A formula's error, such as #REF!, is a bad name and not a comment."""
OTHER_HEADING: Final = re.compile(
    r"(host|device|serial|name|id|imei|uuid|identifier)s?(names?|ids?|numbers?|no|list)?"
    r"|(client|user|phone|mobile|agent|node|unit|asset|terminal|machine|vehicle|sensor)(s|names?|ids?|numbers?)"
)
"""First lines of a single column that are more likely its heading than a host."""
NO_KEY: Final = re.compile(r"[0-9A-Fa-f:-]+|[^a-z]+|[^A-Z]+|https?://.*|[\w.+-]+@[\w-]+(\.[\w-]+)*\.[a-z]{2,}")
TITLES_MAX: Final = 2
"""The most rows that look like names and may be a title. With more, the row `name` is probably a host."""
ENCODINGS: Final = ["utf_8", "utf_16", "utf_32", "cp1252"]
WORKBOOKS: Final = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")

Row = tuple[int, list[str]]
"""A line number and its cells."""


def read_host_list(source: str | os.PathLike[str] | bytes) -> list[NewHost]:
    """Read the hosts for `enrol_many` from a file, or from its content as bytes.

    The file has one name per line, or is a CSV table with a column `name` and optional columns `public_key` and
    `groups`. Its separator may be a comma, a semicolon, a tab or a bar. Other columns, rows above the headings, empty
    rows and comments (`# ...`) are ignored. Commas, semicolons or spaces separate the host groups within a cell.

    To catch a wrong heading, the function refuses a file that has keys in any column but `public_key`, and a single
    column whose first line looks like an unknown heading, such as `Device`. Format the columns of a spreadsheet as
    text: otherwise it drops leading zeros, rounds long numbers, and reads some keys as formulas.

    Raises:
        UsageError: The file cannot be read, or lists no host.
        InvalidHosts: Some rows do not fit the table.
    """
    label = "the list" if isinstance(source, bytes) else str(source)
    try:
        content = source if isinstance(source, bytes) else Path(source).read_bytes()
        if content.startswith(WORKBOOKS):
            raise TextError("is a workbook: save it as CSV")
        hosts = _parse(_decode(content))
    except OSError as error:
        raise UsageError(f"{label} cannot be read: {error.strerror}") from error
    except TextError as error:
        raise UsageError(f"{label} {error}") from None
    if not hosts:
        raise UsageError(f"{label} names no host")
    return hosts


def _decode(content: bytes) -> str:
    from charset_normalizer import from_bytes  # not at the top, so that short commands start quickly

    # The library rates how much a sample resembles prose. Keys do not, so the sample is as small as possible.
    match = from_bytes(content, steps=1, chunk_size=1, cp_isolation=ENCODINGS).best()
    if match is None:
        raise TextError("has an unknown encoding: save it as UTF-8")
    return checked_text(str(match))


def _parse(text: str) -> list[NewHost]:
    tables = [list(_rows(text, separator)) for separator in SEPARATORS]
    headed = [rows[index:] for rows in tables if (index := _heading_index(rows)) is not None]
    if headed:
        heading, *rows = max(headed, key=lambda rows: (len(_known(rows[0][1])), len(rows[0][1]), -_misfits(rows)))
        above = [line for line, cells in tables[0] if line < heading[0] and NAME_PATTERN.fullmatch(cells[0])]
        if len(heading[1]) == 1 and len(above) > TITLES_MAX:
            raise TextError(f"has names above the heading in line {heading[0]}: move it to the top, or remove it")
        columns, rows = _columns(heading), [row for row in rows if _headings(row) != _headings(heading)]
        _check_no_ignored_keys(heading, columns, rows)
        return _hosts(columns, len(heading[1]), rows)
    rows = max(tables, key=lambda rows: sum(len(cells) for _, cells in rows))
    if wide := next((line for line, cells in rows if any(cells[1:])), None):
        raise TextError(
            f"has several columns (line {wide}), but none is headed `name`: add a row of headings (name, and "
            "optionally public_key and groups), or list one name per line"
        )
    if rows and OTHER_HEADING.fullmatch(_headings(rows[0])[0]):
        raise TextError(f"starts with {rows[0][1][0]!r} (line {rows[0][0]}): put the heading `name` above all hosts")
    return _hosts({NAME: 0}, 1, rows)


def _rows(text: str, separator: str) -> Iterator[Row]:
    """Yield the rows that are neither empty nor comments."""
    reader = csv.reader(io.StringIO(text), delimiter=separator, skipinitialspace=True)
    line = 1
    try:
        for row in reader:
            cells = [tidy(cell) for cell in row]
            if any(cells) and not _is_comment(cells):
                yield line, cells
            line = reader.line_num + 1
    except csv.Error:
        raise TextError(f"has a cell that does not end (line {line}): check its quotation marks") from None


def _is_comment(cells: list[str]) -> bool:
    """Return whether a row is a comment, or Excel's note on the separator. A cell of a table may start with '#'."""
    return cells[0].startswith("# ") or (COMMENT.fullmatch(cells[0]) is not None and not any(cells[1:]))


def _headings(row: Row) -> list[str]:
    return [re.sub(r"[ _-]", "", cell.lower()) for cell in row[1]]


def _known(cells: list[str]) -> list[str]:
    return [COLUMNS[heading] for heading in _headings((0, cells)) if heading in COLUMNS]


def _heading_index(rows: Sequence[Row]) -> int | None:
    return next((index for index, (_, cells) in enumerate(rows) if NAME in _known(cells)), None)


def _misfits(rows: Sequence[Row]) -> int:
    return sum(len(cells) != len(rows[0][1]) for _, cells in rows)


def _columns(heading: Row) -> dict[str, int]:
    line, cells = heading
    columns: dict[str, int] = {}
    for index, word in enumerate(_headings(heading)):
        if word in COLUMNS and columns.setdefault(COLUMNS[word], index) != index:
            raise TextError(f"has two columns for {COLUMNS[word]} (line {line}): remove or rename one")
    for cell, word in zip(cells, _headings(heading), strict=True):
        meant = GROUPS if word.startswith("group") else PUBLIC_KEY
        if word not in COLUMNS and DOUBTFUL.fullmatch(word) and meant not in columns:
            raise TextError(f"has a column {cell!r} (line {line}): name it {meant} if it is that, or else remove it")
    return columns


def _check_no_ignored_keys(heading: Row, columns: dict[str, int], rows: Sequence[Row]) -> None:
    """Raise TextError if a host without a `public_key` has a key in another column. It would get a different one."""
    for line, cells in rows:
        by_index = dict(enumerate(cells[: len(heading[1])]))
        if by_index.get(columns.get(PUBLIC_KEY, -1)):
            continue
        for index, cell in by_index.items():
            if index not in columns.values() and _looks_like_key(cell):
                raise TextError(
                    f"has a key in column {index + 1}, {heading[1][index]!r} (line {line}): name that column "
                    f"{PUBLIC_KEY} if it has the devices' public keys, or else remove it"
                )


def _looks_like_key(cell: str) -> bool:
    """Return whether a cell is a key, and not a digest, a URL or an address that happens to be valid as one."""
    return is_key(cell) and NO_KEY.fullmatch(cell) is None


def _hosts(columns: dict[str, int], width: int, rows: Sequence[Row]) -> list[NewHost]:
    hosts, problems = [], []
    for line, cells in rows:
        values = {column: cells[index] for column, index in columns.items() if index < len(cells)}
        name = values.get(NAME, "")
        if any(cells[width:]):
            problems.append(f"line {line}: it has more cells than there are headings; quote a cell with separators")
        elif not name:
            problems.append(f"line {line}: the name is missing")
        elif SCIENTIFIC.fullmatch(name):
            problems.append(f"line {line}: the spreadsheet has rounded a number to {name}; format the column as text")
        else:
            groups = tuple(re.findall(r"[^\s,;|]+", values.get(GROUPS, "")))
            hosts.append(NewHost(name, values.get(PUBLIC_KEY) or None, groups, line))
    if problems:
        raise InvalidHosts(problems)
    return hosts
