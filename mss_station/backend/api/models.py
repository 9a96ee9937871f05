"""The parameters and results that several routes share."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Annotated, Final

from fastapi import Depends, Path, Query
from pydantic import BaseModel, ConfigDict, Field

from roamcast.mss_station.admin.entries import Change
from roamcast.transport.identity.toml_files import NAME

PAGE_MAX: Final = 1_000
NAMES_MAX: Final = 1_000
NAME_PATTERN: Final = f"^{NAME.pattern}$"
GROUP_PATTERN: Final = f"^@?{NAME.pattern}$"


Name = Annotated[str, Field(pattern=NAME_PATTERN)]
NameInPath = Annotated[str, Path(pattern=NAME_PATTERN)]


class Body(BaseModel):
    """A request's body. A misspelt field is an error, because its default may grant more than was meant."""

    model_config = ConfigDict(extra="forbid", strict=True, str_strip_whitespace=True)


class Page[T](BaseModel):
    """Part of a list that is sorted by name."""

    items: list[T]
    next: str | None = Field(description="The value of `after` for the next page, or null on the last.")


@dataclass(frozen=True, slots=True)
class Window:
    """The part of a list that a request asks for."""

    after: str
    limit: int

    def of[T](self, items: Iterable[T], name: Callable[[T], str]) -> Page[T]:
        """Return that part of `items`, which are sorted by `name`."""
        rest = [item for item in items if name(item) > self.after]
        return Page(items=rest[: self.limit], next=name(rest[self.limit - 1]) if len(rest) > self.limit else None)


async def _window(
    after: Annotated[str, Query(max_length=256, description="Start after this name.")] = "",
    limit: Annotated[int, Query(ge=1, le=PAGE_MAX, description="The most items to return.")] = 100,
) -> Window:
    return Window(after, limit)


Paging = Annotated[Window, Depends(_window)]


class Durable(BaseModel):
    """The result of a change, which is durable at this station."""

    single_copy: bool = Field(description="Whether the group keeps two copies, but no other station has the change.")
    warnings: list[str]


class Changed(Durable):
    """The result of a change of a host group, a topic or a setting, or of a revocation."""

    unknown: list[str] = Field(description="The listed names that match no host or host group yet.")


def changed(change: Change) -> Changed:
    """Describe a change."""
    unknown = sorted({name for names in change.unknown.values() for name in names})
    return Changed(single_copy=change.single_copy, warnings=list(change.warnings), unknown=unknown)
