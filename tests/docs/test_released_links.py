"""Links into the manual of release 0.4.0 still work. `released_links.txt` has each of its pages, with the anchors."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.markdown import anchors

pytestmark = pytest.mark.quick

DOCS = Path(__file__).resolve().parents[2] / "docs"
RELEASED = [line.split() for line in Path(__file__).with_name("released_links.txt").read_text().splitlines()]


def test_every_released_page_and_anchor_exists():
    assert [page for page, *_ in RELEASED if not (DOCS / page).exists()] == []
    missing = {page: set(names) - anchors((DOCS / page).read_text("utf-8")) for page, *names in RELEASED}
    assert {page: names for page, names in missing.items() if names} == {}
