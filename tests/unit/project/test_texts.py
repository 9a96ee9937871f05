"""Documents and comments: links resolve, and nothing speaks of one person's machine."""

from __future__ import annotations

import re
from pathlib import Path
from urllib.parse import unquote

import pytest

LINK = re.compile(r"\[[^\]]*\]\(([^)\s]+)\)")
CITED_PATH = re.compile(r"(?<![\w/.-])docs/[\w/.-]*\w(?:#[\w-]+)?")
CODE_BLOCK = re.compile(r"(?ms)^ *```.*?^ *```")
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


def anchors(page: str) -> set[str]:
    """Return the anchors of a page's headings, as a repository's viewer gives them."""
    headings = re.findall(r"(?m)^#+ (.*)$", CODE_BLOCK.sub("", page))
    return {re.sub(r"[^\w\- ]", "", each.strip().lower()).replace(" ", "-") for each in headings}


def resolves(target: str, page: Path) -> bool:
    """Return whether a relative link on `page` leads to a file, and to a heading if it names one."""
    path, _, fragment = unquote(target).partition("#")
    file = page.parent / path if path else page
    return file.exists() and (not fragment or file.suffix != ".md" or fragment in anchors(file.read_text("utf-8")))


def test_links_resolve(root, documents):
    links = [(name, target) for name, text in documents.items() for target in LINK.findall(text)]
    relative = [(name, target) for name, target in links if not re.match(r"[a-z]+:", target)]
    assert [(name, target) for name, target in relative if not resolves(target, root / name)] == []


def test_pages_cited_in_comments_errors_and_alerts_exist(root, texts):
    current = {name: text for name, text in texts.items() if not name.startswith("tests/compat/recorded/")}
    cited = [(name, target) for name, text in current.items() for target in CITED_PATH.findall(text)]
    assert "examples/deploy/alerts.yml" in dict(cited)
    assert [(name, target) for name, target in cited if not resolves(target, root / "README.md")] == []


def test_the_query_of_discarded_messages_warns_that_they_may_have_been_received(texts):
    """An operator who resends them all would otherwise deliver some twice."""
    sections = [each for name, text in texts.items() if name.endswith(".md") for each in re.split(r"\n#+ ", text)]
    queries = [" ".join(each.split()) for each in sections if 'parquet("audit/warehouse/discards")' in each]
    assert queries
    assert [each[:40] for each in queries if "may have been received" not in each] == []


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
