"""The agents of this repository, by their names for `--agent`."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.conformance.host import Launcher
from tests.conformance.processes import Command, PythonAdapter
from tests.conformance.tabs import Browser
from tests.support import jvm, kotlin
from tests.support.bundles import bundle, node_command
from tests.support.node_packages import made_once
from tests.typescript import built

ADAPTERS = Path(__file__).with_name("adapters")
FEATURES = {
    *("drain", "hold", "idempotency", "keys", "listing", "live", "lock", "logins", "ping-idle", "presence"),
    *("receipts", "suspend", "topics"),
}
"""The optional parts of an agent's interface. The host link has none.

`relay` and `lock-wait` describe an agent, and add nothing to it.
"""
OWN_AGENTS = {
    "python": FEATURES,
    "python-relay": FEATURES | {"relay"},
    "node": FEATURES | {"relay"},
    "chromium": FEATURES | {"relay", "lock-wait"},
    "kotlin": FEATURES,
    "kotlin-relay": FEATURES | {"relay"},
}
"""The features that each must declare, so that no test is skipped by mistake."""


def in_node(module: Path) -> Command:
    """Return the launcher of the TypeScript agent, given its module for Node."""
    return Command(*node_command(), ADAPTERS / "typescript_node.mjs", module)


def in_jvm(route: str, *options: str) -> Command:
    """Return the launcher of the Kotlin agent, given "direct" or "relay" and further options for the JVM."""
    java, *arguments = jvm.java(kotlin.built().tests, "roamcast.conformance.AdapterKt", route)
    return Command(java, *options, *arguments)


@contextmanager
def launcher_of(agent: str, folders: pytest.TempPathFactory) -> Iterator[Launcher]:
    """Yield the launcher for one of `OWN_AGENTS`, or for a command line."""
    match agent:
        case "python" | "python-relay":
            yield PythonAdapter(ADAPTERS / "python_agent.py", "direct" if agent == "python" else "relay")
        case "node":
            yield in_node(made_once(folders, "node-agent.mjs", lambda file: bundle(built() / "dist/node.js", file)))
        case "chromium":
            files = {
                "": ADAPTERS / "typescript_tab.html",
                "typescript_agent.mjs": ADAPTERS / "typescript_agent.mjs",
                "roamcast.min.js": built() / "dist/roamcast.min.js",
            }
            with closing(Browser(folders.mktemp("profile"), files)) as browser:
                yield browser
        case "kotlin" | "kotlin-relay":
            yield in_jvm("direct" if agent == "kotlin" else "relay")
        case _:
            yield Command(*shlex.split(agent))
