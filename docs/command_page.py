"""The command reference, which is generated from the programs' argument parsers."""

from __future__ import annotations

import argparse
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass

from docs.tables import escape, markdown_table
from roamcast.analytics import cli as audit_cli
from roamcast.mh_agent import cli as agent_cli
from roamcast.middleware.simulator import cli as simulator_cli
from roamcast.mss_station.cli import commands as station_cli
from roamcast.mss_station.cli.arguments import ANY_STATION, JSON_HELP

INTRODUCTION = """\
Every command prints its own part of this page with `--help`. Unless a command says otherwise, `DIR` is the directory of
a station, which may be running or stopped, and `--json` prints the result as JSON. Some commands and options have
[other spellings](#other-spellings)."""

IN_INTRODUCTION = (ANY_STATION, JSON_HELP)
"""The help texts that get no row, because the introduction has them."""

REPEATED_CHARS_MAX = 80
"""If several commands share a longer help text, the later ones link to the first."""


@dataclass(frozen=True)
class Command:
    """A program or one of its subcommands."""

    name: str
    """The words that call it, such as `mss-station hosts enrol`."""
    parser: argparse.ArgumentParser
    description: str
    aliases: tuple[str, ...] = ()
    """Other spellings of the last word."""

    @property
    def arguments(self) -> list[argparse.Action]:
        """The documented arguments, with the positional ones first."""
        found = [
            action
            for action in self.parser._actions  # argparse has no public way to list them
            if not isinstance(action, argparse._SubParsersAction | argparse._HelpAction)
            and action.help != argparse.SUPPRESS
        ]
        return sorted(found, key=lambda action: bool(action.option_strings))


def with_subcommands(command: Command) -> Iterator[Command]:
    """Yield a command and all commands below it."""
    yield command
    for group in command.parser._actions:
        if not isinstance(group, argparse._SubParsersAction):
            continue
        summaries = {choice.dest: choice.help or "" for choice in group._choices_actions}
        for word, parser in group.choices.items():
            first, *aliases = (each for each, same in group.choices.items() if same is parser)
            if word == first:
                description = parser.description or summaries.get(word, "")
                yield from with_subcommands(Command(f"{command.name} {word}", parser, description, tuple(aliases)))


def anchor(name: str) -> str:
    """Return the anchor of a command's section."""
    return name.replace(" ", "-")


def link(name: str) -> str:
    """Return a link to a command's section."""
    return f"[`{name}`](#{anchor(name)})"


def option_names(action: argparse.Action) -> list[str]:
    """Return the names of an option, with the long ones first."""
    return sorted(action.option_strings, key=lambda name: not name.startswith("--"))


def spelling(action: argparse.Action) -> str:
    """Return an argument as it is typed, such as `--out FILE`."""
    names = option_names(action)[:1]
    if action.nargs == 0:
        return names[0]
    choices = "{" + ",".join(map(str, action.choices)) + "}" if action.choices else None
    value = str(action.metavar or choices or action.dest.upper())
    if action.nargs in ("*", "+"):
        value += "..."
    if action.nargs in ("*", "?"):
        value = f"[{value}]"
    return " ".join([*names, value])


def synopsis(command: Command) -> str:
    """Return the command line with its required arguments. It names `--json`, which usually has no row."""
    required = [spelling(action) for action in command.arguments if action.required or not action.option_strings]
    optional = {spelling(action) for action in command.arguments} - set(required)
    words = [command.name, *required]
    if "--json" in optional:
        words.append("[--json]")
    if optional - {"--json"}:
        words.append("[OPTIONS]")
    return " ".join(words)


def preformatted(text: str) -> str:
    """Return a block that keeps the lines and columns of `text`."""
    return f"```text\n{textwrap.dedent(text).strip()}\n```"


def section(command: Command, first_uses: dict[str, str]) -> Iterator[str]:
    """Yield the blocks that describe a command.

    Args:
        command: The command to describe.
        first_uses: For each help text on the page so far, the command that has it first. New texts are added.
    """
    yield f"{'###' if ' ' in command.name else '##'} {command.name}"
    for paragraph in command.description.split("\n\n"):
        yield preformatted(paragraph) if paragraph.startswith(" ") else escape(paragraph)
    if command.arguments:
        yield preformatted(synopsis(command))
    rows = []
    for action in command.arguments:
        text = (action.help or "") % vars(action)
        first = first_uses.setdefault(text, command.name)
        if text not in IN_INTRODUCTION:
            is_linked = first != command.name and len(text) > REPEATED_CHARS_MAX
            rows.append((f"`{spelling(action)}`", f"As for {link(first)}." if is_linked else escape(text)))
    if rows:
        yield markdown_table(["Argument", "Meaning"], rows)
    if epilog := command.parser.epilog:
        yield preformatted(epilog) if "\n" in epilog or epilog.startswith("example") else escape(epilog)


def other_spellings(command: Command) -> Iterator[tuple[str, str]]:
    """Yield a row for each other spelling of a command or of its options."""
    for alias in command.aliases:
        yield f"`{command.name.rpartition(' ')[0]} {alias}`", link(command.name)
    for action in command.arguments:
        names = option_names(action)
        for other in names[1:]:
            yield f"`{other}`", f"`{names[0]}` of {link(command.name)}"


def commands_page() -> Iterator[str]:
    """Yield the blocks of the command reference."""
    parsers = [module.parser() for module in (station_cli, agent_cli, audit_cli, simulator_cli)]
    programs = [Command(parser.prog, parser, parser.description or "") for parser in parsers]
    commands = [command for program in programs for command in with_subcommands(program)]
    yield from ("# Commands", INTRODUCTION)
    first_uses: dict[str, str] = {}
    for command in commands:
        yield from section(command, first_uses)
    yield "## Other spellings"
    yield markdown_table(["Spelling", "Stands for"], (row for each in commands for row in other_spellings(each)))
