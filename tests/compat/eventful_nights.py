"""The logs of two days on which backlogs are discarded, and the audit's output after the first night.

| host | first day | second day |
|--|--|--|
| bob | expires with three messages | returns, and gets a `Discontinuity` |
| cyd | is revoked with two messages | |
| dee | is away, and four messages wait | is erased |
| eve | connects, but leaves before her first session | stays away |

The first night was audited twice: into `settled` with all logs, and into `provisional` without those of south.
"""

from __future__ import annotations

import json
from datetime import date, timedelta
from pathlib import Path

import duckdb

from tests.compat.deployment import Deployment, wait
from tests.compat.releases import NEXT_DAY, RECORDED_AT

STATIONS = ("north", "south")
OUTPUTS = ("settled", "provisional")
AUDITED_AT = RECORDED_AT + timedelta(days=2, hours=1)
FIRST_DAY, SECOND_DAY = RECORDED_AT.date(), NEXT_DAY.date()
CLEAN, UNDECIDED = 0, 4


def _audit(auditor: Deployment, output: str, day: date, expected: int) -> None:
    code, text, errors = auditor.run(f"roamcast-audit --logs uploaded --out {output} --date {day} --engine local")
    assert code == expected, text + errors


def record(home: Path, code: Path) -> None:
    """Run a new group on both days, and audit the first."""
    with Deployment(home, code, RECORDED_AT) as group:
        _first_day(group)
    with Deployment(home, code, NEXT_DAY) as group:
        group.start(*STATIONS)
        group.attach("bob", "south")
        assert group.call("receive", "bob") == ("Discontinuity",)
        group.call("submit", "bob", "send", "bob", b"back")
        group.receive_until("bob", b"back")
        group.call("invoke", "bob", "close")
        group.admin("hosts erase north dee")
        group.stop(*STATIONS)
    with Deployment(home, code, RECORDED_AT + timedelta(days=2)) as group:
        group.start(*STATIONS)
        group.stop(*STATIONS)
        group.admin("logs upload north uploaded")
        _audit(group, "provisional", FIRST_DAY, UNDECIDED)
        group.admin("logs upload south uploaded")
        _audit(group, "settled", FIRST_DAY, CLEAN)


def _first_day(group: Deployment) -> None:
    def leave_backlog(host: str, count: int) -> None:
        group.attach(host, "north")
        group.call("invoke", host, "close")
        for _ in range(count):
            group.call("submit", "ada", "send", host, bytes(2_000 if host == "bob" else 10))

    def is_waiting(host: str) -> bool:
        return f'"{host}"' in group.admin("hosts waiting north --json")

    group.create_group("ada", "bob", "cyd", "dee", "eve")
    group.attach("ada", "north")
    for host, count in {"bob": 3, "cyd": 2, "dee": 4}.items():
        leave_backlog(host, count)
    group.call("invoke", "ada", "close")
    wait(lambda: is_waiting("bob"), "bob has a backlog")
    group.admin("hosts expire north bob")
    wait(lambda: not is_waiting("bob"), "bob has expired")
    group.admin("hosts revoke north cyd")
    with group.frozen("north"):  # it binds eve's device when it wakes, but south no longer waits for the answer
        group.open_at("eve", "south")
        wait(lambda: group.query("status south")["pending"], "south expects eve")
        group.call("invoke", "eve", "close")
        group.kill("south")
    group.start("south")
    group.admin("config sync north")
    group.stop(*STATIONS)


def check(auditor: Deployment, output: str) -> None:
    """Audit the second night into a recorded output, and check what its report and its warehouse say of both days."""
    if output == "settled":  # the discards of the first day are then known only from the carried state
        min(auditor.home.glob("uploaded/fleet/north-*/*.rclog")).unlink()
    _audit(auditor, output, SECOND_DAY, CLEAN)

    def query(columns: str, table: str) -> list[tuple[object, ...]]:
        files = f"{auditor.home}/{output}/warehouse/{table}/*/*.parquet"
        text = f"SELECT {columns} FROM read_parquet(?, hive_partitioning = true) GROUP BY ALL ORDER BY ALL"
        with duckdb.connect() as db:
            return db.sql(text, params=[files]).fetchall()

    assert query("day, verdict, provisional, discarded", "daily") == [
        (FIRST_DAY, "clean", False, 5),
        (SECOND_DAY, "clean", False, 4),
    ]
    assert query("day, recipient, cause, count(*)", "discards") == [
        (FIRST_DAY, "bob", "expired", 3),
        (FIRST_DAY, "cyd", "revoked", 2),
        (SECOND_DAY, "dee", "revoked", 4),
    ]
    assert query("day, kind, host, count(*)", "findings") == [
        (FIRST_DAY, "discarded", "bob", 1),
        (FIRST_DAY, "discarded", "cyd", 1),
        (SECOND_DAY, "discarded", "dee", 1),
        (SECOND_DAY, "discontinuity", "bob", 1),
    ]
    assert "3 messages" in dict(query("kind, witness", "findings"))["discontinuity"]
    report = json.loads((auditor.home / output / str(SECOND_DAY) / "report.json").read_text())
    assert [(one["host"], one["cause"], one["count"]) for one in report["discards"]] == [("dee", "revoked", 4)]
