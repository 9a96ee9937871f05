"""Describe the subcommands and options of the imported Roamcast's four programs."""

from __future__ import annotations

import argparse
import importlib
from collections.abc import Iterator
from contextlib import suppress
from unittest import mock

from tests.compat.driver import PROGRAMS
from tests.compat.surface import REQUIRES, Surface


class _ParserFound(BaseException):
    pass


def describe() -> Surface:
    surface = {}
    for program, module in PROGRAMS.items():
        surface.update(_commands(program, _parser_of(module)))
    return surface


def _parser_of(module: str) -> argparse.ArgumentParser:
    """Run the program until it starts to parse its arguments."""
    parsers: list[argparse.ArgumentParser] = []

    def stop(parser: argparse.ArgumentParser, *_: object) -> None:
        parsers.append(parser)  # the program may catch the exception itself
        raise _ParserFound

    with suppress(_ParserFound), mock.patch.object(argparse.ArgumentParser, "parse_known_args", stop):
        importlib.import_module(module).main([])
    if parsers:
        return parsers[0]
    raise AssertionError(f"{module} does not use argparse")


def _commands(name: str, parser: argparse.ArgumentParser) -> Iterator[tuple[str, list[str]]]:
    traits = []
    positionals = [action for action in parser._actions if not action.option_strings]
    for action in parser._actions:
        for label in action.option_strings or [f"argument {positionals.index(action) + 1}"]:
            traits.append(f"{label} as a flag" if action.nargs == 0 else f"{label} with a value")
            traits += [f"{label} = {choice}" for choice in action.choices or ()]
            if action.nargs in ("*", "+") or isinstance(action, argparse._AppendAction):
                traits.append(f"{label} with several values")
            if action.nargs != 0 and isinstance(action.default, int | float | str):
                traits.append(f"{label} is {action.default} by default")
            if action.required and action.nargs != "*":
                traits.append(REQUIRES + label)
        if isinstance(action, argparse._SubParsersAction):
            for word, child in action.choices.items():
                yield from _commands(f"{name} {word}", child)
    yield name, traits
