"""Output that the commands which change the configuration have in common."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Iterable
from functools import wraps
from pathlib import Path

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.admin.entries import ConfigEntry, Write
from roamcast.mss_station.config.stored import read_incomplete_warning
from roamcast.mss_station.errors import OutcomeUnknown, UsageError
from roamcast.transport.plain_text import printable

Action = Callable[[argparse.Namespace], str | int]


def reports_interrupt(action: Action) -> Action:
    """Make a command explain the state of its change if the user interrupts it."""

    @wraps(action)
    def run(options: argparse.Namespace) -> str | int:
        try:
            return action(options)
        except KeyboardInterrupt as interrupt:
            raise OutcomeUnknown(": ".join(["interrupted", *getattr(interrupt, "__notes__", ())])) from None

    return run


def admin_for_change(path: Path) -> Admin:
    """Return the `Admin` of `path`. For commands that only change something, a wrong directory has exit code 3."""
    try:
        return Admin(path)
    except UsageError as error:
        raise Error(str(error)) from None


def warn(warnings: Iterable[str]) -> None:
    """Print warnings on standard error."""
    for text in warnings:
        print(f"warning: {printable(text)}", file=sys.stderr)


def warn_if_incomplete(path: Path) -> None:
    """Warn that a command is about to read a configuration that has only partly arrived."""
    if (text := read_incomplete_warning(path)) is not None:
        warn([text])


def remarks(write: Write) -> list[str]:
    """Return one line for the replaced entry and one for each write that it had overridden."""
    replaced = [] if write.replaced is None else [f"it replaces {_value_and_origin(write.replaced)}"]
    return replaced + [describe_overridden(entry) for entry in write.overridden]


def describe_overridden(entry: ConfigEntry) -> str:
    """Return a line about a write that lost to a concurrent one."""
    return f"which overrode the concurrent write {_value_and_origin(entry)}"


def _value_and_origin(entry: ConfigEntry) -> str:
    return f"{entry.text}, written at {entry.by} on {entry.at} UTC"
