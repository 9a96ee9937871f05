"""The anchors of a Markdown page, as a repository's viewer gives them."""

from __future__ import annotations

import re

_CODE_BLOCK = re.compile(r"(?ms)^ *```.*?^ *```")


def anchors(page: str) -> set[str]:
    """Return the anchors of the headings, and those that the page sets with `<a id="...">`."""
    text = _CODE_BLOCK.sub("", page)
    headings = re.findall(r"(?m)^#+ (.*)$", text)
    explicit = re.findall(r'<a id="([^"]+)">', text)
    return {*explicit, *(re.sub(r"[^\w\- ]", "", each.strip().lower()).replace(" ", "-") for each in headings)}
