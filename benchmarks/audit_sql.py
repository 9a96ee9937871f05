"""DuckDB baselines for the audit: sorting the deliveries, and the checks that fit in one SQL query.

The query checks less than the audit. It finds duplicates and violations of per-sender FIFO order, and counts deliveries
that follow one with a later clock, without testing whether the two are causally related.
"""

from __future__ import annotations

from pathlib import Path

THREADS = 2

CHECKS = """
with deliveries as (
    select d.client, d.place, d.slot, d.n, m.client as sender, m.number, m.hlc
    from read_parquet('{deliveries}') d join read_parquet('{messages}') m using (slot, n)
), compared as (
    select
        number - lag(number) over (partition by client, sender order by place) as step,
        hlc < max(hlc) over before as late
    from deliveries
    window before as (partition by client order by place rows between unbounded preceding and 1 preceding)
)
select count(*), count(*) filter (step <= 0), count(*) filter (late),
    (select count(*) from (select 1 from deliveries group by client, slot, n having count(*) > 1))
from compared
"""


def sort(deliveries: Path) -> None:
    """Sort the deliveries by (host, place) into a table."""
    import duckdb

    with duckdb.connect(config={"threads": THREADS}) as database:
        database.execute(f"create table t as select * from read_parquet('{deliveries}') order by client, place")


def checks(deliveries: Path, messages: Path) -> tuple[int, int, int, int]:
    """Return the counts of (rows, FIFO violations, clock inversions, duplicates)."""
    import duckdb

    with duckdb.connect(config={"threads": THREADS}) as database:
        row = database.execute(CHECKS.format(deliveries=deliveries, messages=messages)).fetchone()
    assert row is not None and row[1] == row[3] == 0
    return row
