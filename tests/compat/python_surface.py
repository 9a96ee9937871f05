"""Describe the public Python names of the imported Roamcast: signatures, attributes and base classes."""

from __future__ import annotations

import dis
import importlib
import inspect
from collections.abc import Iterable, Iterator
from typing import Any

from tests.compat.surface import REQUIRES, Surface

MODULES = (
    "mh_agent",
    "mss_station",
    "mss_station.testing",
    "mss_station.backend.bridge",
    "analytics.spark",
    "transport.codec",
    "transport.segment",
)
"""The modules of the manual's table "Public imports"."""
NAMES = (
    "middleware.errors:InvariantError",
    "mss_station.control:ControlError",
    "mss_station.errors:StationRetired",
    "mss_station.errors:StoreError",
    "mss_station.errors:StoreWentBack",
    "transport.errors:CannotBind",
)
"""The names that the manual gives with another path."""
CREATED_BY_ROAMCAST = (
    "Discontinuity",
    "Live",
    "MailLoss",
    "Message",
    "Presence",
    "Receipt",
    "StateLost",
    "StationMessage",
    "Subscription",
)
"""Applications only receive these, so their constructors are not public."""


def public_names(modules: Iterable[str]) -> list[str]:
    """Return every public name of these modules as ``module:name``."""
    names = []
    for path in modules:
        module = importlib.import_module(f"roamcast.{path}")
        defined = [name for name, value in vars(module).items() if inspect.getmodule(value) is module]
        names += [f"{path}:{name}" for name in getattr(module, "__all__", defined) if _is_public(name)]
    return sorted(names)


def describe(names: Iterable[str]) -> Surface:
    """Describe those of `names` that exist, and their members as ``module:name.member``."""
    surface = {}
    for name in names:
        path, _, attribute = name.partition(":")
        module = importlib.import_module(f"roamcast.{path}")
        if not hasattr(module, attribute):
            continue
        value = getattr(module, attribute)
        surface[name] = ["exported"] if attribute in getattr(module, "__all__", ()) else []
        surface[name] += _traits(value)
        if inspect.isclass(value):
            for member in _members(value):
                found = getattr(value, member, None)
                surface[f"{name}.{member}"] = list(_traits(found)) if callable(found) else []
    return surface


def _is_public(name: str) -> bool:
    return not name.startswith("_")


def _members(kind: type) -> list[str]:
    names = set()
    for owner in kind.__mro__:
        if owner.__module__.startswith("roamcast."):
            names.update(vars(owner), inspect.get_annotations(owner))
            for method in filter(inspect.isfunction, vars(owner).values()):
                names.update(_assigned_attributes(method))
    protocols = {f"__{prefix}{name}__" for prefix in ("", "a") for name in ("enter", "exit", "iter", "next")}
    return sorted(name for name in names if _is_public(name) or name in protocols)


def _assigned_attributes(method: Any) -> Iterator[str]:
    loaded = None
    for instruction in dis.get_instructions(method):
        if instruction.opname == "STORE_ATTR" and loaded == "self":
            yield instruction.argval
        # One instruction may load two variables.
        argument = instruction.argval
        loaded = argument[-1] if isinstance(argument, tuple) and argument else argument


def _traits(value: Any) -> Iterator[str]:
    if inspect.isclass(value):
        yield from (f"subclass of {base.__name__}" for base in value.__mro__[1:-1] if _is_public(base.__name__))
        if value.__name__ not in CREATED_BY_ROAMCAST:
            # The defaults of timers and limits may be tuned.
            yield from _parameters(value.__init__, with_defaults=value.__name__ != "AgentSettings")
    elif inspect.isroutine(value) and not value.__name__.startswith("__"):
        yield "coroutine" if inspect.iscoroutinefunction(value) else "function"
        yield from _parameters(value, with_defaults=True)
    elif isinstance(value, str):
        yield f"value {value}"


def _parameters(function: Any, with_defaults: bool) -> Iterator[str]:
    if not getattr(function, "__module__", "").startswith("roamcast."):
        return
    parameters = [one for one in inspect.signature(function).parameters.values() if one.name != "self"]
    for position, one in enumerate(parameters):
        if one.kind in (one.VAR_POSITIONAL, one.VAR_KEYWORD):
            continue
        if one.kind is not one.KEYWORD_ONLY:
            yield f"{one.name} at position {position}"
        if one.kind is not one.POSITIONAL_ONLY:
            yield f"keyword {one.name}"
        if one.default is one.empty:
            yield REQUIRES + one.name
        elif with_defaults and isinstance(one.default, int | float | str | None):
            yield f"default {one.name}={one.default!r}"
