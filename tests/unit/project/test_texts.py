"""Documents and comments: links resolve, and nothing speaks of one person's machine."""

from __future__ import annotations

import re
from pathlib import Path
from urllib.parse import unquote

import pytest

from tests.support.markdown import anchors

LINK = re.compile(r"\[[^\]]*\]\(([^)\s]+)\)")
CODE = re.compile(r"```.*?```|`[^`\n]*`", re.DOTALL)
MACHINE = re.compile(r"(?<![\w.])/(home|work|Users)/\w+|\.\./shared/")
LINE_NUMBER = re.compile(r"\b\w+\.py:\d+|\bline \d+ of\b")


@pytest.fixture(scope="module")
def texts(root: Path, project_files: list[str]) -> dict[str, str]:
    """Every text file of the project but this one, which has to name what it looks for."""
    found = {}
    for name in project_files:
        try:
            found[name] = (root / name).read_text("utf-8")
        except UnicodeDecodeError:
            continue
    found.pop(Path(__file__).resolve().relative_to(root).as_posix(), None)
    return found


@pytest.fixture(scope="module")
def documents(texts: dict[str, str]) -> dict[str, str]:
    return {name: CODE.sub("", text) for name, text in texts.items() if name.endswith(".md")}


def test_links_resolve(root, texts, documents):
    broken = []
    for name, text in documents.items():
        for target in LINK.findall(text):
            if re.match(r"[a-z]+:", target):
                continue
            path, _, fragment = unquote(target).partition("#")
            file = (root / name).parent / path if path else root / name
            if not file.exists():
                broken.append(f"{name}: {target}")
            elif fragment and file.suffix == ".md" and fragment not in anchors(file.read_text("utf-8")):
                broken.append(f"{name}: {target} (no such heading)")
    assert not broken


def hits(texts: dict[str, str], pattern: re.Pattern[str]) -> list[str]:
    return [
        f"{name}:{number} {match.group()}"
        for name, text in texts.items()
        for number, line in enumerate(text.splitlines(), 1)
        if (match := pattern.search(line))
    ]


def test_no_text_has_a_path_of_one_machine(texts):
    assert not hits(texts, MACHINE)


def test_documents_cite_names_not_line_numbers(documents):
    assert not hits(documents, LINE_NUMBER)
