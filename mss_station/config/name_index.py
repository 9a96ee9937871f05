"""An index of names for the warnings about look-alikes. A query does not read the other names."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from itertools import takewhile


class NameIndex:
    """A set of names that can be searched by spelling and by prefix."""

    def __init__(self) -> None:
        self._sorted: list[tuple[str, str]] = []
        """Each name after its lower-case form."""

    def __len__(self) -> int:
        return len(self._sorted)

    def put(self, name: str, is_present: bool) -> None:
        """Add or remove a name."""
        item = (name.lower(), name)
        at = bisect_left(self._sorted, item)
        self._sorted[at : at + (item in self._sorted[at : at + 1])] = [item] if is_present else []

    def similar(self, name: str) -> list[str]:
        """Return the names that differ from `name` only in case."""
        lower = name.lower()
        return [other for _, other in takewhile(lambda item: item[0] == lower, self._from(lower)) if other != name]

    def starting_with(self, prefix: str) -> list[str]:
        """Return the names that start with `prefix`."""
        lower = prefix.lower()
        found = takewhile(lambda item: item[0].startswith(lower), self._from(lower))
        return sorted(name for _, name in found if name.startswith(prefix))

    def _from(self, lower: str) -> Iterator[tuple[str, str]]:
        return (self._sorted[at] for at in range(bisect_left(self._sorted, (lower, "")), len(self._sorted)))
