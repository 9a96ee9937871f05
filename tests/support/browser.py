"""A headless browser for tests: Playwright, driving the system's Chromium."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager

from playwright.sync_api import Page, sync_playwright

from tests.support.tools import lacking

NAMES = ("chromium", "chromium-browser", "google-chrome", "google-chrome-stable", "chrome")

OPTIONS = (
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-quic",
    "--disable-gpu",
)


def find_browser() -> str:
    """Return the browser's path. Without one, see `lacking`."""
    for name in NAMES:
        if path := shutil.which(name):
            return path
    lacking("Chromium or Chrome on PATH", "install the package chromium")


@contextmanager
def open_page(width: int = 1320, height: int = 860) -> Iterator[Page]:
    """Start the browser, yield a blank page, and end the browser afterwards."""
    path = find_browser()
    with sync_playwright() as playwright:
        with closing(playwright.chromium.launch(executable_path=path, args=OPTIONS)) as browser:
            page = browser.new_page(viewport={"width": width, "height": height})
            page.set_default_timeout(60_000)
            yield page
