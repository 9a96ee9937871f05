"""The protection of a published day from a repeated audit whose logs have been deleted."""

from __future__ import annotations

from roamcast.analytics.model.evidence import OK
from roamcast.analytics.nightly.carried import Carried
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.report.parquet import read_table
from roamcast.analytics.report.publish import TABLES
from roamcast.analytics.storage.interface import Output, PublishError


def check_replaceable(output: Output, night: Night, start: Carried) -> None:
    """Raise PublishError if a night, begun from the state `start`, lacks segments that the published day had.

    Publishing it would empty that day's tables, and replace the state from which the next night continues.
    """
    if not night.state.provisional:
        return
    day = night.state.day
    try:
        earlier = [
            row for file in read_table(output, f"{day}/{TABLES}/segments.parquet") for row in file.read().to_pylist()
        ]
    except FileNotFoundError:
        return
    present = {(*file.log, file.header.get("seq")) for file in night.report.loaded.segments}
    for row in earlier:
        log = row["slot"], row["generation"]
        if row["status"] == OK and row["seq"] >= start.read_from.get(log, 0) and (*log, row["seq"]) not in present:
            raise PublishError(
                f"{day} was audited with logs that are not found now, such as segment {row['seq']} of station "
                f"{row['id']}, so its report and tables are kept. Check --logs and --group, restore the logs, or "
                f"choose a later --date. To replace the day all the same, delete {output.shown(day)}"
            )
