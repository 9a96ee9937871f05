"""Every command has complete help, from which the reference is generated, and an example that parses."""

from __future__ import annotations

import argparse
import re
import shlex
from collections.abc import Iterator

import pytest

from roamcast.mss_station.cli.commands import MODULES, parser

TOP = parser()


def commands(command: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    groups = [action for action in command._actions if isinstance(action, argparse._SubParsersAction)]
    if not groups:
        yield command
    for group in groups:
        for child in dict.fromkeys(group.choices.values()):
            yield from commands(child)


@pytest.mark.parametrize("command", list(commands(TOP)), ids=lambda command: command.prog)
def test_help_is_complete(command: argparse.ArgumentParser) -> None:
    texts = [command.description, *(action.help for action in command._actions if action.dest != "help")]
    assert all(text and text[0].isupper() and text.endswith(".") for text in texts), texts
    example = command.format_help().partition("example: mss-station ")[2].partition(" < ")[0]
    assert TOP.parse_args(shlex.split(example)).action is command.get_default("action")


def test_help_lists_each_command_once_under_a_heading() -> None:
    text = TOP.format_help()
    headings = re.findall(r"^([a-z ]+):$", text, re.MULTILINE)
    assert headings == ["options", "develop", "set up", "run", "inspect", "administer", "repair"]
    names = {command.prog.split()[1] for command in commands(TOP)}
    assert sorted(re.findall(r"^  ([a-z][a-z-]*) +[A-Z]", text, re.MULTILINE)) == sorted(names)


@pytest.mark.parametrize("module", MODULES)
def test_the_table_of_modules_names_their_commands(module: str) -> None:
    (group,) = (action for action in parser([module])._actions if isinstance(action, argparse._SubParsersAction))
    assert tuple(group.choices) == MODULES[module]
