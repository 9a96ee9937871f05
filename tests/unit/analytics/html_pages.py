"""The checks that every HTML page of the audit must pass."""

from __future__ import annotations

import re
from html.parser import HTMLParser
from xml.etree import ElementTree

from roamcast.analytics.report.page import BYTES_MAX

VOID = {"meta", "br", "link", "img"}
SVG = re.compile(r"<svg.*?</svg>", re.DOTALL)
OWN_PAGE = re.compile(r"(\.\./)?(index|\d{4}-\d\d-\d\d/report)\.html")


class NestingParser(HTMLParser):
    """Fails if elements do not nest."""

    def __init__(self) -> None:
        super().__init__()
        self.open: list[str] = []
        self.seen: set[str] = set()
        self.attributes: set[str] = set()
        self.words: list[str] = []
        self.links: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.handle_startendtag(tag, attrs)
        if tag not in VOID:
            self.open.append(tag)

    def handle_startendtag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.seen.add(tag)
        self.attributes |= {name for name, _ in attrs}
        self.links += [value or "" for name, value in attrs if name == "href"]

    def handle_endtag(self, tag: str) -> None:
        assert self.open and self.open.pop() == tag, (tag, self.getpos())

    def handle_data(self, data: str) -> None:
        if not self.open or self.open[-1] != "style":
            self.words.append(data)


def checked(made: str) -> NestingParser:
    """Assert that a page is small, well formed and self-contained, and return what it contains."""
    assert len(made.encode()) < BYTES_MAX
    parser = NestingParser()
    parser.feed(made)
    parser.close()
    assert not parser.open
    assert not parser.seen & {"script", "link", "img", "iframe", "object", "base", "form"}
    assert not {name for name in parser.attributes if name.startswith("on")} | (parser.attributes & {"src"})
    assert all(map(OWN_PAGE.fullmatch, parser.links)), parser.links
    assert "url(" not in made and "@import" not in made
    for svg in SVG.findall(made):
        tree = ElementTree.fromstring(svg)
        for each in tree.iter():
            numbers = [each.get(name) for name in ("x", "y", "width", "height", "x1", "cx", "cy")]
            assert all(float(number) >= 0 for number in numbers if number is not None)
    shown = "".join(parser.words)
    assert "nan" not in made.lower().replace("tenance", "") and "None" not in re.sub(r"None of this", "", shown)
    return parser
