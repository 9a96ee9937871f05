"""A pytest plugin that gives each test its tier, and chooses the tests of a run.

Without `--tier`, a run has the quick tier and whatever the command line names: files, and the matches of `-k`, `-m`,
`--last-failed` or `--agent`. With `--tier`, it has those tiers. A test that is named as `FILE::TEST` runs in any case.

The mark nearest to a test decides: that of its case, its function, or its module. A function's mark with arguments,
such as `quick("README.md")`, applies to the cases with those ids and takes precedence over the function's plain mark.
"""

from __future__ import annotations

import os
import re
from collections.abc import Generator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests import tiers

COSTLY_FOLDERS = (
    "tests/compat/",
    "tests/conformance/",
    "tests/damage/",
    "tests/docs/",
    "tests/integration/",
    "tests/mutation/",
    "tests/simulation/",
    "tests/soak/",
    "tests/unit/analytics/",
    "tests/unit/costs/",
    "tests/unit/examples/",
    "tests/unit/middleware/failover/",
    "tests/unit/middleware/membership/",
    "tests/unit/mss_station/cli/",
)
"""Their tests run processes, audits, simulations or whole groups, and are `full` unless marked. Others are `quick`."""


@dataclass(frozen=True)
class Choice:
    tiers: Sequence[str]
    named: Sequence[tuple[Path, str]]
    """The tests that run whatever their tier, each as its file and its name. An empty name means the whole file."""

    def includes(self, item: pytest.Item) -> bool:
        name = item.nodeid.partition("::")[2]
        wanted = [test for file, test in self.named if file == item.path]
        is_named = any(test in ("", name) or name.startswith((f"{test}[", f"{test}::")) for test in wanted)
        return is_named or tier_of(item) in self.tiers


CHOICE = pytest.StashKey[Choice]()


def pytest_addoption(parser: pytest.Parser) -> None:
    text = "run only this tier; repeatable (default: quick, and the files and tests that are named)"
    parser.addoption("--tier", action="append", choices=[*tiers.TIERS, "all"], help=text)


def choose(config: pytest.Config) -> Choice:
    arguments = (argument.partition("::") for argument in config.args)
    paths = [(Path(os.path.abspath(config.invocation_params.dir / path)), test) for path, _, test in arguments]
    if given := config.getoption("--tier"):
        return Choice(tiers.TIERS if "all" in given else given, [(path, test) for path, test in paths if test])
    # An expression such as "not spark" leaves tests out, and names none.
    searches = any(text and not re.match(r"\W*not\b", text) for text in (config.option.keyword, config.option.markexpr))
    if searches or config.getoption("--agent", None):
        return Choice(tiers.TIERS, [])
    if config.getoption("lf", False):
        failures = (name.partition("::") for name in config.cache.get("cache/lastfailed", {}))
        paths += [(config.rootpath / path, test) for path, _, test in failures]
    return Choice(["quick"], [(path, test) for path, test in paths if path.is_file()])


def pytest_sessionstart(session: pytest.Session) -> None:
    choice = session.config.stash[CHOICE] = choose(session.config)
    # A named file or case may include repetitions that only the long tier generates.
    needs_all_cases = any(not session.config.getoption("--tier") or "[" in test for _, test in choice.named)
    tiers.selected[:] = tiers.TIERS if needs_all_cases else choice.tiers


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if tiers.selected == ["quick"] and not config.getoption("--tier") and config.get_verbosity() >= 0:
        terminalreporter.write_line("Only the quick tier was selected. For more, name a file or add --tier all.")


def pytest_configure(config: pytest.Config) -> None:
    for tier in tiers.TIERS:
        config.addinivalue_line("markers", f"{tier}(*ids): the test, or its cases with these ids, is in this tier")


def default_tier(path: str) -> str:
    return "full" if path.startswith(COSTLY_FOLDERS) else "quick"


def tier_of(item: pytest.Item) -> str:
    case = getattr(item, "callspec", None)
    marks = [mark for mark in (*(case.marks if case else ()), *item.iter_markers()) if mark.name in tiers.TIERS]
    applying = [mark for mark in marks if case and case.id in mark.args] + [mark for mark in marks if not mark.args]
    return applying[0].name if applying else default_tier(item.nodeid)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip a file that can have no selected test. Every worker would otherwise import it, with all that it needs."""
    choice = config.stash[CHOICE]
    if "long" in choice.tiers:  # a conftest.py may mark cases as long
        return None
    if any(file == collection_path for file, _ in choice.named):
        return None
    if collection_path.match("test_*.py") and collection_path.is_relative_to(config.rootpath):
        marked = re.findall(r"\bmark\.(\w+)", collection_path.read_text("utf-8"))
        if {default_tier(collection_path.relative_to(config.rootpath).as_posix()), *marked}.isdisjoint(choice.tiers):
            return True
    return None


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem(name: str) -> Generator[None, Any, Any]:
    """Refuse a mark that names a missing case. A renamed case would otherwise leave its tier unnoticed."""
    made = yield
    if isinstance(made, list) and made:
        ids = [item.callspec.id for item in made if hasattr(item, "callspec")]
        named = [case for mark in made[0].own_markers if mark.name in tiers.TIERS for case in mark.args]
        if missing := [case for case in named if case not in ids]:
            raise pytest.Collector.CollectError(f"{name} has no case {missing[0]!r}; mark one of {ids}")
    return made


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    others = {item for item in items if not config.stash[CHOICE].includes(item)}
    config.hook.pytest_deselected(items=list(others))
    items[:] = [item for item in items if item not in others]
