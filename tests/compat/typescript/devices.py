"""TypeScript agents that are killed with the work of `unfinished_work.py`, one for each store."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.compat import unfinished_work
from tests.compat.deployment import Deployment
from tests.conformance.host import Host
from tests.conformance.processes import Command
from tests.support.tools import find_tool

HERE = Path(__file__).parent
ADAPTER = "conformance/adapters/typescript_agent.mjs"
STORES = {"file": "file", "sqlite": "sqlite", "indexeddb": "indexeddb", "not-upgraded": "file"}
"""The store of each host."""


@contextmanager
def running(group: Deployment, relay: str, package: Path, name: str, store: str) -> Iterator[Host]:
    """Run `package` on a device with its recorded storage, and kill it afterwards."""
    with ExitStack() as stack:
        if store == "indexeddb":
            from tests.conformance.tabs import Browser  # only this store needs Playwright

            files = {
                "": HERE / "tab_device.html",
                "client.mjs": HERE / "client.mjs",
                "device.mjs": HERE / "device.mjs",
                ADAPTER: HERE.parents[1] / ADAPTER,
                "roamcast.min.js": package / "dist/roamcast.min.js",
            }
            profile = Path(stack.enter_context(TemporaryDirectory(ignore_cleanup_errors=True)))
            launcher = stack.enter_context(closing(Browser(profile, files)))
        else:
            launcher = Command(find_tool("node"), HERE / "node_device.mjs", package, store)
        host = Host(launcher, group.home / name, name)
        stack.callback(host.kill)
        assert host.features
        host.call("prepare", now=group.now(), relay=relay)
        if (exported := host.state / "databases.json").exists():
            host.call("import", databases=json.loads(exported.read_text()))
        yield host


@contextmanager
def opened(group: Deployment, relay: str, package: Path, name: str) -> Iterator[Host]:
    """Run the agent of `package` on the host's store, and kill it afterwards."""
    with running(group, relay, package, name, STORES.get(name, "file")) as host:
        host.credential = (group.home / f"{name}.toml").read_text()
        host.call("open", credential=host.credential, acknowledge="manual")
        yield host


def export_databases(tab: Host) -> None:
    (tab.state / "databases.json").write_text(json.dumps(tab.call("export")["databases"]))


def interrupt(group: Deployment, relay: str, package: Path) -> None:
    """Bring the devices of a running group into the recorded state."""
    for name, store in STORES.items():
        with opened(group, relay, package, name) as host:
            unfinished_work.leave(group, host)
            if store == "indexeddb":
                export_databases(host)
