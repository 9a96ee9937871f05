"""The statement of which uploads later nights do not need."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.report.formatting import instant
from roamcast.transport.plurals import counted


def settled(night: Night) -> dict[str, Any]:
    """Return the last settled segment of each upload folder, and a day before which all uploads are settled."""
    state, files = night.state, night.report.loaded.segments
    before = None
    if state.day != WHOLE and state.settled_segments and all(file.header for file in files):
        # A file is uploaded after it was opened, and a station's segment after it was closed.
        needed = [
            (file.closed if file.is_station else 0) or file.header["opened"]
            for file in files
            if not file.is_station or file.header["seq"] >= state.read_from.get(file.log, 0)
        ]
        before = instant(max(1, min([night.report.options.until, *needed])))[:10]
    return {"before": before, "segments": dict(sorted(state.settled_segments.items()))}


def sentence(summary: Mapping[str, Any]) -> str:
    """Return the statement in words, or an empty string if nothing is settled."""
    before, segments = summary["settled"]["before"], summary["settled"]["segments"]
    if not before:
        return ""
    return (
        f"Segments that were uploaded before {before} are settled, so later nights do not need them. "
        "Keep them to prove a violation or to audit their days again. "
        f"`settled` in report.json has the last settled segment of {counted(len(segments), 'folder')}."
    )
