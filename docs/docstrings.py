"""Render the signatures and Google-style docstrings of public names as Markdown. The source is parsed, not imported."""

from __future__ import annotations

import functools
import re
import textwrap
from collections.abc import Callable, Iterator
from pathlib import Path

import griffe

LINE_MAX = 100
ROOT = Path(__file__).resolve().parents[1]
_STARS = {griffe.ParameterKind.var_positional: "*", griffe.ParameterKind.var_keyword: "**"}


@functools.cache
def _module(name: str) -> griffe.Module:
    # griffe's loader cannot follow setup.cfg's mapping of folders into the namespace `roamcast`.
    path = ROOT.joinpath(*name.split(".")[1:])
    path = path / "__init__.py" if path.is_dir() else path.with_suffix(".py")
    return griffe.visit(name, path, path.read_text("utf-8"))


def _find(path: str) -> griffe.Object:
    """Return the definition of a dotted name, following imports."""
    module, _, name = path.rpartition(".")
    member = _module(module).members[name]
    return _find(member.target_path) if isinstance(member, griffe.Alias) else member


def _lineage(cls: griffe.Class) -> list[griffe.Class]:
    """Return a class and its bases within Roamcast."""
    paths = [base.canonical_path for base in cls.bases if isinstance(base, griffe.ExprName)]
    bases = [_find(path) for path in paths if path.startswith("roamcast.")]
    return [cls, *(each for base in bases if isinstance(base, griffe.Class) for each in _lineage(base))]


def _members(cls: griffe.Class) -> dict[str, griffe.Object]:
    """Return the members of a class, followed by those that it inherits."""
    found: dict[str, griffe.Object] = {}
    for each in _lineage(cls):
        for name, member in each.members.items():
            if isinstance(member, griffe.Object):
                found.setdefault(name, member)
    return found


def _prose(text: str) -> str:
    """Escape `<` outside code, where Markdown would take it for a tag."""
    parts = re.split(r"(```.*?```|`[^`]*`)", text, flags=re.DOTALL)
    parts[::2] = [part.replace("<", "&lt;") for part in parts[::2]]
    return "".join(parts)


def _code(text: str) -> str:
    text = re.sub(r"'([\w-]*)'", r'"\1"', text)  # the quotes of the source, which ruff checks here too
    return f"```py\n{text}\n```"  # not `python`, because the tests run such blocks


def _item(term: str, description: str) -> str:
    text = f"`{term}`: {_prose(description)}" if description else f"`{term}`"
    return "- " + textwrap.indent(text, "    ").lstrip()


def _signature(name: str, function: griffe.Function) -> str:
    arguments: list[str] = []
    for each in function.parameters:
        if each.name in ("self", "cls") or each.name.startswith("_"):
            continue
        if each.kind is griffe.ParameterKind.keyword_only and not any(text.startswith("*") for text in arguments):
            arguments.append("*")
        stars = _STARS.get(each.kind, "") if each.kind else ""
        default = "" if each.default is None or stars else f" = {each.default}"
        arguments.append(f"{stars}{each.name}: {each.annotation}{default}")
    start = f"{'async ' if 'async' in function.labels else ''}{name}("
    end = ")" if function.name == "__init__" else f") -> {function.returns}"
    if any(decorator.callable_path == "contextlib.contextmanager" for decorator in function.decorators):
        end = end.replace("Iterator", "ContextManager")
    line = start + ", ".join(arguments) + end
    return _code(line if len(line) <= LINE_MAX else "\n".join([start, *(f"    {each}," for each in arguments), end]))


def _sections(owner: griffe.Object) -> list[griffe.DocstringSection]:
    if owner.docstring is None:
        return []
    return griffe.parse_google(owner.docstring, warnings=False, returns_multiple_items=False, returns_named_value=False)


def _description(owner: griffe.Object) -> Iterator[str]:
    """Yield the blocks of a docstring, except its attributes."""
    for section in _sections(owner):
        match section:
            case griffe.DocstringSectionText():
                yield _prose(section.value)
            case griffe.DocstringSectionParameters():
                yield "\n".join(_item(each.name, each.description) for each in section.value)
            case griffe.DocstringSectionReturns() | griffe.DocstringSectionYields():
                result = section.value[0]
                # griffe takes any text before a colon for a type, and keeps it as a string if it is no expression.
                start = f"{result.annotation}: " if isinstance(result.annotation, str) else ""
                yield f"**{section.kind.value.title()}:** {_prose(start + result.description)}"
            case griffe.DocstringSectionRaises():
                yield "**Raises:**"
                yield "\n".join(_item(str(each.annotation), each.description) for each in section.value)
            case griffe.DocstringSectionAdmonition() if section.value.kind == "example":
                yield _code(section.value.contents.removeprefix("```python").removesuffix("```").strip())
            case griffe.DocstringSectionAttributes():
                pass
            case _:
                raise ValueError(f"{owner.path}: the docstring has an unsupported {section.kind.value} section")


def _default(field: griffe.Attribute) -> str:
    """Return ` = VALUE` for a field with a plain default, also from within `field(default=...)` or `Default(...)`."""
    value = field.value if "class-attribute" in field.labels else None
    if isinstance(value, griffe.ExprCall):
        value = value.arguments[0] if value.arguments else None
        if isinstance(value, griffe.ExprKeyword):
            value = value.value if value.name == "default" else None
    return "" if value is None else f" = {value}"


def _attributes(cls: griffe.Class, members: dict[str, griffe.Object]) -> Iterator[str]:
    """Yield a list item for each field that the class declares or describes."""
    described = {
        each.name: each
        for section in _sections(cls)
        if isinstance(section, griffe.DocstringSectionAttributes)
        for each in section.value
    }
    for name in {**members, **described}:
        member, entry = members.get(name), described.get(name)
        if not isinstance(member, griffe.Attribute):
            if entry:
                yield _item(name, entry.description)
            continue
        text = entry.description if entry else member.docstring.value if member.docstring else ""
        in_constructor = "class-attribute" not in member.labels and member.annotation is None
        if ("property" in member.labels and not entry) or (in_constructor and not text):
            continue
        annotation = member.annotation or (entry.annotation if entry else None)
        yield _item(name + (f": {annotation}" if annotation else "") + _default(member), text)


def _class(name: str, cls: griffe.Class, is_shown: Callable[[str], bool], constructor: bool) -> Iterator[str]:
    members = _members(cls)
    if constructor and isinstance(init := members.get("__init__"), griffe.Function):
        yield _signature(name, init)
        yield from _description(cls)
        yield from _description(init)
    else:
        yield from _description(cls)
    if cls.name.endswith("Error") or any(each.name == "Error" for each in _lineage(cls)):
        yield f"A subclass of {' and '.join(f'`{base}`' for base in cls.bases)}."
    members = {key: each for key, each in members.items() if not key.startswith("_") and is_shown(key)}
    if attributes := "\n".join(_attributes(cls, members)):
        yield "**Attributes:**"
        yield attributes
    for key, member in members.items():
        if isinstance(member, griffe.Function):
            yield f"#### {name}.{key}"
            yield _signature(key, member)
            yield from _description(member)
        elif isinstance(member, griffe.Attribute) and "property" in member.labels:
            yield f"#### {name}.{key}"
            yield _code(f"{key}: {member.annotation}")
            yield from _description(member)


def describe(path: str, *, is_shown: Callable[[str], bool] = bool, constructor: bool = False) -> Iterator[str]:
    """Yield the Markdown blocks that describe a class, a function or a type alias.

    Args:
        path: The name as users import it, such as `roamcast.mh_agent.Agent`.
        is_shown: Selects members of a class by name. Those with a leading underscore are never shown.
        constructor: Show the constructor of a class, because users call it.
    """
    name, found = path.rpartition(".")[2], _find(path)
    yield f"### {name}"
    if isinstance(found, griffe.Class):
        yield from _class(name, found, is_shown, constructor)
        return
    if isinstance(found, griffe.Function):
        yield _signature(name, found)
    elif isinstance(found, griffe.Attribute):
        yield _code(f"{name} = {found.value}")
    yield from _description(found)
