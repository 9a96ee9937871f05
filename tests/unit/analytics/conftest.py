"""Fixtures of the audit's unit tests."""

from datetime import date

import pytest

from roamcast.analytics import cli
from roamcast.analytics.overview import page as index
from roamcast.analytics.report import page


@pytest.fixture
def without_charts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leave the charts out of report pages, because drawing them costs more than a small audit."""
    monkeypatch.setattr(page, "_day_in_plots", lambda summary: "")
    monkeypatch.setattr(index, "_charts", lambda days: "")


@pytest.fixture
def days_are_over(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make 2027-01-17 yesterday."""
    monkeypatch.setattr(cli, "today", lambda: date(2027, 1, 18))
