"""Keep the field names of release 0.1.0 working on frames, effects and durable writes.

The old names are added only in programs that use the release's interfaces, so stations and agents pay nothing for them:
`transport.codec` restores the attributes, and an import through `released_paths` also restores the keyword arguments.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from functools import cache, wraps
from importlib import import_module
from typing import Any

MODULES = (
    "mobile_host.state",
    "model.effects",
    "model.host_frames",
    "model.rows",
    "model.station_frames",
    "model.view",
    "model.writes",
)

RELEASED_NAMES = {
    "arrival_epoch": "arr",
    "base_cursor": "base_c",
    "collected": "taken",
    "count": "k",
    "cursor": "c",
    "epoch": "e",
    "extensions": "ext",
    "first_unacked": "una",
    "granted": "fine",
    "handing_over": "handing",
    "highest_epoch": "ep",
    "highest_own": "given",
    "highest_sent": "tx",
    "host_id": "mh",
    "index": "i",
    "last_epoch": "le",
    "last_number": "lastseq",
    "last_reading": "heard",
    "sender_cursor": "taken",
    "session_epoch": "sess",
    "successor": "heir",
}
"""Current field name -> its name in release 0.1.0."""


@cache
def restore_attributes() -> None:
    """Make each renamed field accessible under its released name."""
    for cls, renamed in _classes():
        for old, new in renamed.items():
            setattr(cls, old, _alias(new))


@cache
def restore_keywords() -> None:
    """Make each constructor accept the released names as keyword arguments."""
    for cls, renamed in _classes():
        _translate_keywords(cls, renamed)


def _classes() -> Iterator[tuple[type, dict[str, str]]]:
    """Yield each dataclass that has renamed fields, with {released name: current name}."""
    for path in MODULES:
        module = import_module(f"roamcast.middleware.{path}")
        for cls in list(vars(module).values()):
            if isinstance(cls, type) and dataclasses.is_dataclass(cls) and cls.__module__ == module.__name__:
                names = [field.name for field in dataclasses.fields(cls)]
                renamed = {RELEASED_NAMES[name]: name for name in names if name in RELEASED_NAMES}
                if renamed and renamed.keys().isdisjoint(names):
                    yield cls, renamed


def _alias(name: str) -> property:
    return property(lambda self: getattr(self, name), lambda self, value: setattr(self, name, value))


def _translate_keywords(cls: Any, renamed: dict[str, str]) -> None:
    original = cls.__init__

    @wraps(original)
    def initialise(self: object, *args: Any, **keywords: Any) -> None:
        # `dataclasses.replace` passes both names, and the released one is then the changed value.
        for old in [name for name in keywords if name in renamed]:
            keywords[renamed[old]] = keywords.pop(old)
        original(self, *args, **keywords)

    cls.__init__ = initialise
