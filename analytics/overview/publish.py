"""Publication of the files that describe all days."""

from __future__ import annotations

from pathlib import Path

from roamcast.analytics.overview import metrics, page
from roamcast.analytics.overview.history import History
from roamcast.analytics.storage.directory import DirectoryOutput
from roamcast.analytics.storage.interface import Output

INDEX = "index.html"


def publish_overview(output: Output, history: History, metrics_copy: Path | None = None) -> None:
    """Replace the metrics, their local copy if there is one, and the index page. Raises PublishError."""
    text = metrics.exposition(history.days)
    output.put(metrics.FILE, text)
    output.put(INDEX, page.page(history.days).encode(errors="backslashreplace"))
    if metrics_copy is not None:
        DirectoryOutput(metrics_copy.parent).put(metrics_copy.name, text)
