"""The rendering of the audit's HTML pages from the templates in this package, which escape every value."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from typing import Any

from jinja2 import Environment, FunctionLoader, StrictUndefined

from roamcast.analytics.report import formatting
from roamcast.transport.plurals import counted

LATENCY_KEYS = {"p50": "p50 online", "p99": "p99 online", "offline": "p99 with time offline"}
"""The lines of a chart of latencies, by CSS class."""


@dataclass(frozen=True, slots=True)
class Figure:
    """A chart with its caption."""

    title: str
    note: str
    svg: str
    """From plots.py, whose XML writer has escaped the text in it. Empty if there is nothing to draw."""
    keys: tuple[tuple[str, str], ...] = ()
    """The legend, as (CSS class, text)."""
    nothing: str = "Nothing was delivered."
    """The text that replaces an empty chart."""


def render(template: str, **values: Any) -> str:
    """Return a page that has no scripts and loads nothing."""
    return _templates().get_template(template).render(values)


@cache
def _templates() -> Environment:
    templates = Environment(
        loader=FunctionLoader(lambda name: (files(__package__) / name).read_text("utf-8")),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    formats = (
        formatting.count,
        counted,
        formatting.duration,
        formatting.instant,
        formatting.share,
        formatting.shown,
        formatting.sentence,
    )
    templates.filters |= {format.__name__: format for format in formats}
    templates.filters |= {"around_code": _around_code, "around_names": _around_names}
    templates.globals["NAME_MAX"] = formatting.NAME_MAX
    return templates


def _around_code(text: str) -> list[str]:
    """Split the audit's own text, so that every second part is a command that stood in backticks."""
    return re.split(r"`([^`]+)`", text)


def _around_names(text: str, names: Iterable[str]) -> list[str]:
    """Split a text, so that every second part is a right-to-left name, which could reorder its surroundings."""
    found = [name for name in names if any(unicodedata.bidirectional(character) in ("R", "AL") for character in name)]
    return re.split(f"({'|'.join(map(re.escape, found))})", text) if found else [text]
