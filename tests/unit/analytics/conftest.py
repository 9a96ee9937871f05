"""Fixtures of the audit's unit tests."""

import pytest

from roamcast.analytics.report import page


@pytest.fixture
def without_charts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leave the charts out of report pages, because drawing them costs more than a small audit."""
    monkeypatch.setattr(page, "_day_in_plots", lambda summary: "")
