"""The advice that errors give when an optional dependency is missing."""

from __future__ import annotations

import json
import re
import shlex
import sys
import tomllib
from collections.abc import Iterable
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Final

_UNREADABLE: Final = (OSError, ValueError, LookupError, TypeError, AttributeError)


def how_to_install(extra: str) -> str:
    """Return the way to add `extra` to the running installation. Roamcast comes from its source, not an index."""
    environment = Path(sys.prefix)
    command = _uv_tool(environment, extra) or _pipx(environment, extra) or f"{_pip(environment)} {_source([extra])}"
    return f"in Roamcast's source directory, run: {command}"


def _source(extras: Iterable[str]) -> str:
    return shlex.quote(f".[{','.join(sorted(set(extras)))}]")


def _uv_tool(environment: Path, extra: str) -> str | None:
    """Return the command for a tool of uv, which removes whatever the command does not name again."""
    with suppress(*_UNREADABLE):
        tool, *others = tomllib.loads((environment / "uv-receipt.toml").read_text("utf-8"))["tool"]["requirements"]
        # A package from a folder or a URL must not be looked up by its name. `uv pip` leaves it in place.
        if tool["name"] == "roamcast" and all(each.keys() <= {"name", "specifier"} for each in others):
            kept = "".join(f" --with {shlex.quote(each['name'] + each.get('specifier', ''))}" for each in others)
            return f"uv tool install{kept} {_source([extra, *tool.get('extras', ())])}"
    return None


def _pipx(environment: Path, extra: str) -> str | None:
    with suppress(*_UNREADABLE):
        tool = json.loads((environment / "pipx_metadata.json").read_bytes())["main_package"]
        if tool["package"] != "roamcast" or tool.get("suffix"):
            return f"pipx runpip {shlex.quote(environment.name)} install {_source([extra])}"
        present = re.search(r"\[([\w,-]+)\]", tool["package_or_url"])
        return f"pipx install --force {_source([extra, *(present[1].split(',') if present else ())])}"
    return None


def _pip(environment: Path) -> str:
    python = shlex.quote(sys.executable or "python3")
    if find_spec("pip") is not None:
        return f"{python} -m pip install"
    with suppress(OSError):
        if re.search(rb"^uv *=", (environment / "pyvenv.cfg").read_bytes(), re.MULTILINE):
            return f"UV_PYTHON={python} uv pip install"
    return f"{python} -m ensurepip && {python} -m pip install"
