"""The PySpark queries of the audit's guide and reference, and the events that they read."""

from __future__ import annotations

import re
import shutil
from collections import Counter
from datetime import date
from pathlib import Path
from typing import Any

import pytest

from examples.audit.query import deliveries_by_day
from roamcast.analytics import cli
from roamcast.analytics import spark as api
from roamcast.analytics.engines.spark.engine import SparkEngine
from roamcast.analytics.model.days import span
from roamcast.middleware.model.delivery_log import EVENTS
from tests.unit.analytics.audit_world import A, C
from tests.unit.analytics.uploads import DAYS, audit, rows, three_days, upload

BLOCK = re.compile(r"<!-- test: skip \S*test_guide\.py.*\n```python\n((?s:.*?))```")


@pytest.mark.long
def test_the_queries(
    spark: SparkEngine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    docs = Path(__file__).resolve().parents[3] / "docs"
    pages = (docs / "operations/audit.md").read_text() + (docs / "reference/audit.md").read_text()
    monkeypatch.setattr(cli, "today", lambda: date.max)
    world = three_days()
    world.send(A, to=C)
    world.replicate()
    world.log_left(C, station=1)
    folders = upload(world, tmp_path / "logs")
    assert audit(tmp_path, f"{DAYS[0]}..{DAYS[2]}") == 0
    shutil.copy(folders[1] / "00000001.rclog", tmp_path / "logs" / "copy.rclog")
    (tmp_path / "logs" / "noise.rclog").write_bytes(b"noise")

    session = spark.session.newSession()
    session.conf.set("spark.sql.session.timeZone", "UTC")
    session.conf.set("spark.sql.shuffle.partitions", "1")
    scope: dict[str, Any] = {"spark": session}
    shown = []
    for code in BLOCK.findall(pages):
        capsys.readouterr()
        exec(code.replace('"audit/', f'"{tmp_path}/out/').replace('"uploaded"', f'"{tmp_path}/logs"'), scope)
        shown.append([line.replace("|", " ").split() for line in capsys.readouterr().out.splitlines() if "|" in line])
    latencies, topics, waiting, discards, sessions = (table[1:] for table in shown)

    everywhere = [[day, station] for day in DAYS for station in ("north", "south")]
    assert [row[:2] for row in latencies] == everywhere[1:], "north delivers nothing on the first day"
    assert [row[:2] for row in latencies if float(row[2]) > 86_400_000] == [[DAYS[2], "north"]]
    assert topics == [["pos.ann", "2", "80"], ["news", "1", "40"]]
    assert waiting == [["cid", "1"]]
    assert [row[:5] for row in discards] == [[DAYS[2], "cid", "revoked", "ann", str(world.number[A])]]
    assert sessions == [["north", DAYS[0], "2"], ["south", DAYS[0], "1"]]

    by_day = deliveries_by_day(session, f"{tmp_path}/out").collect()
    expected = Counter((row["day"], row["station"]) for row in rows(tmp_path, "deliveries"))
    assert {(str(row.day), row.station): row.deliveries for row in by_day} == expected

    events = scope["events"]
    assert events["order"].count() == sum(row[1] == "order" for log in world.logs.values() for row in log)
    assert Counter(row.status for row in events["segments"].collect()) == {"closed": 6, "damaged": 1}
    for event, columns in EVENTS.items():
        assert events[event].columns == ["writer", "station", "segment", "seq", "wall", *columns, "day"], event
    assert session.catalog.listTables() == []

    monkeypatch.setattr(api, "today", lambda: date.max)
    of_day = api.read_events(session, tmp_path / "logs", DAYS[1])
    orders = [row for log in world.logs.values() for row in log if row[1] == "order"]
    assert of_day["order"].count() == sum(row[0] in range(*span(DAYS[1])) for row in orders) > 0
    for zone in ("-12:00", "+14:00"):
        session.conf.set("spark.sql.session.timeZone", zone)
        assert {str(row.day) for row in of_day["order"].select("day").collect()} == {DAYS[1]}
    assert {row.segment for row in of_day["segments"].collect()} == {2, None}, "a file without a header has no day"
