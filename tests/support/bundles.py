"""Bundle parts of the TypeScript agent for Node, optionally with edits. A bundle loads in a third of the time."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from tests.support.tools import find_tool
from tests.typescript import built

REQUIRE = 'const require = (await import("node:module")).createRequire(import.meta.url);'
"""The package `ws` is CommonJS."""


class Edit(NamedTuple):
    """The replacement of a text that occurs once in a file under `src`."""

    file: str
    old: str
    new: str

    def applied(self, package: Path) -> str:
        text = (package / "src" / self.file).read_text("utf-8")
        assert text.count(self.old) == 1, f"{self.file} must contain `{self.old}` once; adapt the edit to the source"
        return text.replace(self.old, self.new)


def bundle(entry: Path, output: Path, *options: str) -> Path:
    """Write a module with all that it imports to `output`, and return that."""
    modules = built() / "node_modules"
    command = [modules / ".bin/esbuild", entry, "--bundle", "--platform=node", "--format=esm", "--log-level=warning"]
    command += [f"--banner:js={REQUIRE}", f"--outfile={output}", *options]
    subprocess.run(list(map(str, command)), check=True, timeout=300)
    return output


def edited_bundle(entry: str, edits: Iterable[Edit], folder: Path, *options: str) -> Path:
    """Copy the package's source into `folder`, edit it, and return the bundle of `entry`."""
    for part in ("src", "test"):
        shutil.copytree(built() / part, folder / part)
    (folder / "node_modules").symlink_to(built() / "node_modules")
    for edit in edits:
        (folder / "src" / edit.file).write_text(edit.applied(folder), "utf-8")
    return bundle(folder / entry, folder / "bundle.mjs", *options)


def node_command() -> list[str]:
    """Return the command of Node for a program without TLS. Loading extra authorities would triple its start-up."""
    return ["env", "-u", "NODE_EXTRA_CA_CERTS", find_tool("node")]
