"""The generated reference pages match the source and leave nothing undescribed."""

from __future__ import annotations

import pytest

from docs.generate_reference import REFERENCE, escape, pages
from roamcast import mh_agent, mss_station

PAGES = pages()


@pytest.mark.parametrize("path", PAGES, ids=lambda path: path.name)
def test_the_page_is_current(path):
    assert path.read_text("utf-8") == PAGES[path], "run `python3 dev.py docs`"


@pytest.mark.parametrize("path", PAGES, ids=lambda path: path.name)
def test_no_table_cell_is_empty(path):
    assert not [line for line in PAGES[path].splitlines() if "|  |" in line]


def test_help_text_is_not_read_as_markup():
    assert escape("a|b <host> *\n `x<y>`") == r"a\|b &lt;host&gt; \* `x<y>`"


@pytest.mark.parametrize("package", [mh_agent, mss_station], ids=lambda package: package.__name__)
def test_the_api_pages_list_every_public_name(package):
    page = "".join((REFERENCE / name).read_text("utf-8") for name in ("api.md", "admin-api.md"))
    assert not [name for name in package.__all__ if f"::: {package.__name__}.{name}\n" not in page]
