"""Programs beyond Python that tests run, and the skipping of a test on a machine that lacks one."""

from __future__ import annotations

import os
import re
import subprocess
from functools import cache
from pathlib import Path
from typing import NoReturn

import pytest

from examples.support.debian_packages import environment_for, find_server, package_of

NODE_PROGRAMS = ("node", "npm")
NODE_VERSION_MIN = 26
PACKAGES = {"aapt2": "aapt", "ip": "iproute2", "mkfs.ext4": "e2fsprogs", "ps": "procps", "unshare": "util-linux"}
"""Debian packages that `package_of` does not know."""
MOUNT_NAMESPACE = ("a mount namespace", "use Linux with `unshare` and `mount`, and permit user namespaces")
"""The arguments of `lacking` for tests that mount a volume of their own."""


def lacking(what: str, remedy: str) -> NoReturn:
    """Skip the test, or fail it if ROAMCAST_TOOLS is "required". `dev.py test` lists the reasons "needs ..."."""
    (pytest.fail if os.environ.get("ROAMCAST_TOOLS") == "required" else pytest.skip)(f"needs {what}: {remedy}")


def find_tool(name: str) -> str:
    """Return a tool's path; see `lacking`."""
    path = find_server(name)
    if name in NODE_PROGRAMS and (path is None or _node_version() < NODE_VERSION_MIN):
        lacking(f"Node.js {NODE_VERSION_MIN} or newer with npm", "see https://nodejs.org/en/download")
    if path is None:
        lacking(name, f"install the package {PACKAGES.get(name) or package_of(name)}")
    return path


@cache
def _node_version() -> int:
    """Return the major version of Node.js, or 0."""
    if (node := find_server("node")) is None:
        return 0
    found = re.match(r"v(\d+)", subprocess.run([node, "--version"], capture_output=True, text=True).stdout)
    return int(found[1]) if found else 0


def run_tool(name: str, *arguments: object, input: str = "", cwd: Path | None = None) -> tuple[int, str]:
    """Return a tool's exit code and output; see `find_tool`."""
    done = subprocess.run(
        [find_tool(name), *map(str, arguments)],
        input=input,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        cwd=cwd,
        env=environment_for(name),
        timeout=120,
    )
    return done.returncode, done.stdout
