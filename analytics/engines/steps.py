"""The parser of the audit's SQL files.

A file holds steps. Each is a Jinja template of one query, which may use macros.sql, and starts with a header line:

    -- table NAME [if CONDITION]     stored once
    -- view NAME [if CONDITION]      expanded wherever it is used
    -- fixpoint NAME                 stored for `round` 0, 1, ... until no row `has_changed`; it may read itself
    -- groups NAME [if CONDITION]    grouped by its first column and passed to the Python function of that name
    -- query NAME [if CONDITION]     fetched by the driver
    -- check KIND [if CONDITION]     each row is a finding; the next line is `-- says TEXT` (see checks/findings.py)

A step whose condition is false is known to have no rows, so it is not run. A step reads another relation as
`{{ ref('NAME') }}`. The templates' variables are in derived/phases.py.

Conditions and `{% if %}` branches ask `any('NAME')` whether a relation has rows. That needs no query once a table is
stored, but it needs one for a view or with a second argument, which is a SQL condition. Spark drops a join with an
empty table by itself, but only after it has analysed that table's query and inputs. A branch spares it that work, so
add one only if an ordinary night skips it.

A comment directly follows each header, for a reader who has not seen the other steps. That of a relation or query
starts with "One row" and says what one of its rows is. That of a check starts with "Finds", names the fault, and has a
line that starts with "Example:" and gives a short history. Comments are whole lines. None may begin like a header,
because it would start a new step. tests/unit/analytics/test_steps.py enforces these conventions.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache, cached_property
from importlib.resources import files

from jinja2 import Environment, StrictUndefined, Template
from jinja2.environment import TemplateExpression

PACKAGES = ("derived", "checks", "nightly", "report", "warehouse")

_HEADER = re.compile(
    r"^-- (table|view|fixpoint|groups|query|check) (\w+)(?: if (.+))?\n(?:-- says (.+)\n)?", re.MULTILINE
)
_COMMENT = re.compile(r"^\s*--.*\n", re.MULTILINE)
_TEMPLATES = Environment(undefined=StrictUndefined, optimized=False)  # most templates are rendered only once


@dataclass(frozen=True)
class Step:
    """One step of a SQL file."""

    kind: str
    name: str
    file: str
    """The file's name without its suffix."""
    condition: str
    says: str
    source: str

    @cached_property
    def template(self) -> Template:
        """The query."""
        return _TEMPLATES.from_string(_COMMENT.sub("", self.source).strip())

    @cached_property
    def applies(self) -> TemplateExpression:
        """The condition."""
        return _compiled(self.condition)


@cache
def _compiled(condition: str) -> TemplateExpression:
    return _TEMPLATES.compile_expression(condition, undefined_to_none=False)


@cache
def all_steps() -> tuple[Step, ...]:
    """Return the steps of all SQL files."""
    paths = [path for package in PACKAGES for path in (files("roamcast.analytics") / package).iterdir()]
    scripts = sorted((path for path in paths if path.name.endswith(".sql")), key=lambda path: path.name)
    return tuple(step for path in scripts for step in parse(path.name.removesuffix(".sql"), path.read_text("utf-8")))


@cache
def macros() -> Template:
    """Return the template that defines the macros."""
    return _TEMPLATES.from_string((files(__package__) / "macros.sql").read_text("utf-8"))


def parse(file: str, text: str) -> Iterator[Step]:
    """Yield the steps of one file."""
    headers = list(_HEADER.finditer(text))
    ends = [header.start() for header in headers[1:]] + [len(text)]
    for header, end in zip(headers, ends, strict=True):
        kind, name, condition, says = header.groups()
        yield Step(kind, name, file, condition or "true", says or "", text[header.end() : end])
