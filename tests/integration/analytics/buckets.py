"""Audits and outputs in a bucket of the test's S3 server."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

import fsspec

from roamcast.analytics import cli
from roamcast.analytics.storage.interface import Output
from roamcast.analytics.storage.outputs import open_output

FILES = ["state.json", "report.json"]


def s3() -> Any:
    return fsspec.filesystem("s3", use_listings_cache=False)


def contents(url: str) -> dict[str, bytes]:
    root = url.removeprefix("s3://") + "/"
    return {path.removeprefix(root): s3().cat_file(path) for path in s3().find(url)}


def audit(bucket: str, day: object, *options: str) -> int:
    return cli.main(
        ["--logs", f"{bucket}/logs", "--out", f"{bucket}/audit", "--engine=local", f"--date={day}", *options]
    )


def seen_by_readers(url: str, names: Iterable[str]) -> dict[str, bytes]:
    """Return the files of the folder `day` that exist for a reader, which does not prepare the output."""
    found = {}
    for name in names:
        with suppress(FileNotFoundError), open_output(url).open(f"day/{name}") as file:
            found[name] = file.read()
    return found


def write_day(output: Output, content: bytes, meanwhile: Callable[[], object] = lambda: None) -> None:
    with output.replacing("day", content.decode()) as create:
        with create("state.json") as file:
            file.write(content)
        meanwhile()
        with create("report.json") as file:
            file.write(content)


def start_a_run(url: str) -> None:
    with open_output(url).locked():
        pass
