"""The text of `mss-station status` for values that would mislead if they were printed as they are."""

from __future__ import annotations

import pytest

from roamcast.mss_station.cli import main
from roamcast.mss_station.cli.status_hosts import host_lines, records_table
from roamcast.mss_station.cli.status_text import _collection_holder


@pytest.mark.parametrize(
    ("position", "spooled", "shown"), [(-7, 6, "in spool"), (-1, 0, "none"), (0, 0, "0"), (12, 3, "12")]
)
def test_the_host_table_has_no_negative_position_and_no_empty_attached_cell(position, spooled, shown) -> None:
    record = {
        "host": "ann",
        "state": "open",
        "attached": False,
        "acknowledged": position,
        "sent": 40,
        "spooled": spooled,
        "spool_bytes": 10,
        "away_since": 0,
        "token": False,
    }
    row = " ".join(records_table([record]).splitlines()[-1].split())
    assert row.startswith(f"ann open no {shown} 40")


@pytest.mark.parametrize(("slot", "text"), [(1, "this station"), (2, "south"), (3, "east")])
def test_the_party_that_garbage_collection_waits_for(slot: int, text: str) -> None:
    status = {"collection_held_by": slot, "station": {"slot": 1}, "group": {"ended": [{"slot": 3, "guarded": True}]}}
    assert _collection_holder(status, {1: "north", 2: "south", 3: "east"}) == text


def test_many_expired_hosts_take_one_short_line() -> None:
    totals = {"enrolled": 10_000, "attached": 0, "absent": 0, "with_backlog": 0, "expired": 10_000}
    status = {"host_totals": totals, "holds": {"count": 0}, "pending": [], "limited_senders": [], "full_queues": []}
    _, line = host_lines({**status, "expired_hosts": [f"h{number}" for number in range(20)]})
    assert line.endswith(", h8, h9 and 9990 more (see --json)")
    assert len(list(host_lines({**status, "expired_hosts": []}))) == 1


def test_the_status_of_another_release_names_the_remedy(fake_station, capsys) -> None:
    fake_station.script = lambda request: {"ok": True, "status": {"station": {"version": "0.6.0"}}}
    assert main(["status", str(fake_station.path)]) == 3
    assert "still runs release 0.6.0; restart it" in capsys.readouterr().err
