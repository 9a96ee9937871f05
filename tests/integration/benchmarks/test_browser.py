"""The benchmark of a browser's backlog runs."""

from __future__ import annotations

import pytest

from benchmarks.browser import run as browser
from tests.support.browser import find_browser
from tests.support.tools import find_tool
from tests.typescript import built

pytestmark = pytest.mark.long


def test_both_apps_show_a_small_backlog(tmp_path):
    find_browser()
    find_tool("postgres")
    built()
    results = browser.measure(tmp_path, count=20, rounds=1)
    assert [len(seconds) for seconds in results["seconds"].values()] == [1, 1]
    assert "20 lines" in browser.report(results)
