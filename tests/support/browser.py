"""A headless browser for tests: Playwright, driving the system's Chromium."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager

import pytest
from playwright.sync_api import Page, sync_playwright

NAMES = ("chromium", "chromium-browser", "google-chrome", "google-chrome-stable", "chrome")

OPTIONS = (
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-quic",
    "--disable-gpu",
)


def find_browser() -> str:
    """Return the browser's path. Without one, skip the test, or fail it if ROAMCAST_BROWSER is "required"."""
    for name in NAMES:
        if path := shutil.which(name):
            return path
    problem = "no Chromium or Chrome on PATH; on Debian, run `apt-get install chromium`"
    if os.environ.get("ROAMCAST_BROWSER") == "required":
        pytest.fail(problem)
    pytest.skip(problem)


@contextmanager
def open_page(width: int = 1320, height: int = 860) -> Iterator[Page]:
    """Start the browser, yield a blank page, and end the browser afterwards."""
    path = find_browser()
    with sync_playwright() as playwright:
        with closing(playwright.chromium.launch(executable_path=path, args=OPTIONS)) as browser:
            page = browser.new_page(viewport={"width": width, "height": height})
            page.set_default_timeout(60_000)
            yield page
