"""The messages and log events that the troubleshooting page lists occur in the source."""

from __future__ import annotations

import ast
import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[4]


def test_every_quoted_message_exists() -> None:
    page = (ROOT / "docs" / "reference" / "troubleshooting.md").read_text()
    first_cells = re.findall(r"^\| (`.*?`) \|", page, re.MULTILINE)
    quoted = {text for cell in first_cells for text in re.findall(r"`(.*?)`", cell)}
    folders = ("mss_station", "transport", "middleware", "mh_agent/delivery")
    sources = [path for folder in folders for path in (ROOT / folder).rglob("*.py")]
    strings = "\n".join(
        node.value
        for path in sources
        if "simulator" not in path.relative_to(ROOT).parts
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
    )
    assert len(quoted) > 40
    assert sorted(text for text in quoted if text not in strings) == []
