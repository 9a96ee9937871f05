"""Signed segments that lack a column, have an unknown event or column, or are damaged."""

from __future__ import annotations

import json
import zlib
from collections.abc import Callable
from dataclasses import replace
from datetime import date
from pathlib import Path
from typing import Any

import pytest
from cbor2 import dumps, loads

from roamcast.analytics import cli
from roamcast.analytics.ingest.reading import decode
from roamcast.middleware.model.delivery_log import ACK_COUNT
from roamcast.transport.segment import format as blocks
from roamcast.transport.segment import read_segment, scan
from tests.unit.analytics.audit_world import story
from tests.unit.analytics.auditing import audit
from tests.unit.analytics.reports import DAY
from tests.unit.analytics.segment_files import write
from tests.unit.analytics.signed_logs import SECRETS, audited, folder, upload

pytestmark = pytest.mark.usefixtures("without_charts")

Change = Callable[[dict[str, Any]], None]


def rewrite(logs: Path, release: str, change: Change, slot: int = 1) -> Path:
    """Change each data block of a station's segment, and sign it again."""
    path = folder(logs, slot) / "00000001.rclog"
    data = path.read_bytes()
    old = read_segment(data)
    header = replace(old.header, software=f"roamcast {release}", revision=int(release >= "0.7"))
    made = blocks.encode_header(header)
    end = blocks.chained(b"", made[len(blocks.MAGIC) :])
    for start, stop, _ in list(scan(data))[1:-1]:
        change(events := loads(zlib.decompress(data[start + blocks.HEAD.size : stop])))
        block = blocks.block(blocks.DATA, zlib.compress(dumps(events, canonical=True)))
        made, end = made + block, blocks.chained(end, block)
    signature = SECRETS[slot].sign(blocks.signed_message(header, old.events, end, old.trailer.closed))
    path.write_bytes(made + blocks.encode_trailer(replace(old.trailer, end=end, signature=signature)))
    return path


def without(event: str, *columns: str) -> Change:
    def change(events: dict[str, Any]) -> None:
        for column in columns:
            events.get(event, {}).pop(column, None)

    return change


def rename_ack(events: dict[str, Any]) -> None:
    if "ack" in events:
        events["acked"] = events.pop("ack")


def add_column(events: dict[str, Any]) -> None:
    events.get("order", {})["<colour>"] = b""


@pytest.mark.full("count", "renamed")
@pytest.mark.long
@pytest.mark.parametrize(
    ("release", "change", "reason"),
    [
        pytest.param("0.6.0", without("ack", "count"), "the event ack lacks count", id="count"),
        pytest.param("0.5.0", without("ack", "span"), "the event ack lacks span", id="span"),
        pytest.param("0.6.0", without("ack", *ACK_COUNT), "the event ack lacks count, digest, span", id="all counts"),
        pytest.param("0.7.0", without("ack", *ACK_COUNT), "the event ack lacks count, digest, span", id="revision 1"),
        pytest.param("0.1.0", without("order", "kind"), "the event order lacks kind", id="kind"),
        pytest.param("99.0.0", without("session", "base_len"), "the event session lacks base", id="list"),
        pytest.param("0.6.0", rename_ack, "its release has no event 'acked'", id="renamed"),
    ],
)
def test_a_segment_that_departs_from_its_release_is_undecided(
    tmp_path: Path, release: str, change: Change, reason: str
) -> None:
    path = rewrite(upload(tmp_path), release, change)
    report = audited(tmp_path).report
    assert report.verdict == "undecided"
    [witness] = [row["witness"] for row in report.findings.to_pylist() if row["kind"] == "segment_malformed"]
    assert witness.startswith(f"{path} ({reason}), segment 1 of station 1,")


def test_a_release_before_the_counts_need_not_write_them(tmp_path: Path) -> None:
    path = rewrite(upload(tmp_path), "0.5.0", without("ack", *ACK_COUNT))
    assert decode(path.read_bytes(), "").status == "closed"


@pytest.mark.full("event")
@pytest.mark.long
@pytest.mark.parametrize(
    ("release", "change", "what"),
    [("99.0.0", rename_ack, "the event 'acked'"), ("0.6.0", add_column, "the column 'order.<colour>'")],
    ids=["event", "column"],
)
def test_every_form_of_the_report_lists_what_was_skipped(
    tmp_path: Path,
    release: str,
    change: Change,
    what: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(cli, "today", lambda: date.max)
    logs, out = upload(tmp_path / "logs"), tmp_path / "out"
    first, _ = (rewrite(logs, release, change, slot) for slot in (1, 2))
    assert cli.main([f"--logs={logs}", f"--out={out}", f"--date={DAY}", "--engine=local"]) == 0
    line = f"{what} in 2 segments, first in {first}"
    assert f"skipped:\n  {line}\n" in capsys.readouterr().out
    report = json.loads((out / DAY / "report.json").read_text())
    assert report["sentence"].endswith("The audit skipped 1 unknown event or column.")
    [group] = [group for group in report["findings"] if group["kind"] == "unknown_skipped"]
    assert [example["witness"] for example in group["examples"]] == [line]
    page = (out / DAY / "report.html").read_text()
    assert "Skipped events and columns" in page and str(first) in page and "<colour>" not in page


def test_a_finding_gives_the_place_and_the_reason_of_damage(tmp_path: Path) -> None:
    expected = []
    for path, (index, reason) in zip(
        write(story(), tmp_path),
        [(0, "the header is damaged"), (2, "bad checksum"), (-1, "the last block is incomplete or has a bad checksum")],
        strict=False,
    ):
        data = bytearray(path.read_bytes())
        start, end, _ = list(scan(data))[index]
        data[end - 1] ^= 1
        path.write_bytes(data)
        expected.append(f"{path} (block at byte {start}: {reason})")
    found = [row["witness"] for row in audit(tmp_path).findings.to_pylist() if row["kind"].startswith("segment_")]
    assert [text for text in expected if not any(witness.startswith(text) for witness in found)] == []
