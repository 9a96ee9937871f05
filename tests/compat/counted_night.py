"""A day on which ada sends five messages at the station north, and its audit without journals."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any, NamedTuple

from pyarrow import parquet

from tests.compat.deployment import Deployment, wait
from tests.compat.interrupted_group import host_record
from tests.compat.releases import NEXT_DAY, RECORDED_AT

TEXTS = ["m1", "m2", "m3", "m4", "m5"]
DAY = RECORDED_AT.date()


class Night(NamedTuple):
    """The results of the audit."""

    code: int
    output: str
    out: Path

    @property
    def report(self) -> dict[str, Any]:
        return json.loads((self.out / str(DAY) / "report.json").read_text())

    def rows(self, table: str) -> list[dict[str, Any]]:
        return parquet.read_table(self.out / "warehouse" / table).to_pylist()

    def findings(self) -> list[tuple[str, str, str]]:
        """Return the kind, the host and the message of each finding that affects the verdict."""
        rows = self.rows("findings")
        return sorted((row["kind"], row["host"], row["message"]) for row in rows if row["severity"] != "info")

    def _from_ada(self, table: str) -> list[tuple[str, dict[str, Any]]]:
        return [(TEXTS[row["number"] - 1], row) for row in self.rows(table) if row["sender"] == "ada"]

    def id_of(self, text: str) -> str:
        return dict(self._from_ada("messages"))[text]["message"]

    def delivered_to(self, host: str) -> list[str]:
        return sorted(text for text, row in self._from_ada("deliveries") if row["recipient"] == host)


def send(group: Deployment, method: str, *addressee: str, **options: str) -> None:
    """Send `TEXTS` as ada's first messages. She then goes away."""
    group.attach("ada", "north")
    for text in TEXTS:
        group.call("submit", "ada", method, *addressee, text.encode(), **options)
    group.call("invoke", "ada", "close")


def subscribe(group: Deployment, host: str) -> None:
    group.attach(host, "north")
    group.call("submit", host, "subscribe", "weather")
    assert group.call("acknowledge_next", host, "state", "topic") == ("subscribed", "weather")


def read(group: Deployment, host: str) -> list[str]:
    """Acknowledge and return the texts that a host receives."""
    texts: list[str] = []
    while TEXTS[-1] not in texts:
        texts.append(group.call("acknowledge_next", host, "body")[0].decode())
    return texts


def wait_acknowledged(group: Deployment, *hosts: str) -> None:
    """Wait until the station has the hosts' acknowledgements of all that it has sent."""

    def has_all(host: str) -> bool:
        record = host_record(group, "north", host)
        return record["acknowledged"] == record["sent"]

    wait(lambda: all(map(has_all, hosts)), f"north has the acknowledgements of {hosts}")


def audit(home: Path) -> Night:
    """Let the stopped station end the day, upload its log to `uploaded`, and audit the day."""
    with Deployment(home, clock=NEXT_DAY) as group:
        group.start("north")
        group.stop("north")
        group.admin("logs verify north")
        group.admin("logs upload north uploaded")
        return run_audit(group, "audit")


def run_audit(auditor: Deployment, out: str) -> Night:
    code, output, errors = auditor.run(f"roamcast-audit --logs uploaded --out {out} --date {DAY} --engine local")
    return Night(code, output + errors, auditor.home / out)
