"""The syntax of the setting `clusters`.

    north: s1 s2 s3 / south: s3 s4 s5 s2 / standbys: s2

Each part names a cluster and the ids of its stations. A station in several clusters is their gateway, or a standby if
it is also listed in the part `standbys`. An empty text or the word `flat` means one cluster of all stations.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.mss_station.errors import SchemaError
from roamcast.transport.identity.toml_files import NAME, NAME_WANTED
from roamcast.transport.limits import LAN_VALUE_BYTES_MAX
from roamcast.transport.values import read_choice, tidy

STANDBYS: Final = "standbys"
FLAT: Final = "flat"
FORM: Final = "north: s1 s2 s3 / south: s2 s3 s4 / standbys: s3"
CLUSTERS_MAX: Final = 64
"""Evaluating a layout takes time quadratic in the number of clusters: a few milliseconds at this limit."""

TEXT_BYTES_MAX: Final = LAN_VALUE_BYTES_MAX - 64


@dataclass(frozen=True, slots=True)
class Clusters:
    """Station ids by cluster name, in the order in which they were written. No parts means a flat group."""

    parts: tuple[tuple[str, tuple[str, ...]], ...] = ()
    standbys: tuple[str, ...] = ()

    def __str__(self) -> str:
        """Return the canonical text of the setting, or "" for a flat group."""
        parts = [*self.parts, *([(STANDBYS, self.standbys)] if self.standbys else [])]
        return " / ".join(f"{name}: {' '.join(ids)}" for name, ids in parts)

    def ids(self) -> list[str]:
        """Return the ids of all named stations, sorted and without duplicates."""
        return sorted({id for _, ids in self.parts for id in ids} | {*self.standbys})

    def layout(self, slot_of: Callable[[str], int | None]) -> Layout:
        """Return the layout for the protocol cores, omitting stations for which `slot_of` returns None."""

        def slots(ids: Iterable[str]) -> tuple[int, ...]:
            return tuple(slot for slot in map(slot_of, ids) if slot is not None)

        return Layout(tuple(slots(ids) for _, ids in self.parts), frozenset(slots(self.standbys)))

    def name(self, cluster: int) -> str:
        """Return the name of the cluster with this index."""
        return self.parts[cluster][0]


def read_clusters(text: str) -> Clusters:
    """Parse and validate the setting. Raises SchemaError."""
    if not tidy(text) or read_choice(text, (FLAT,)):
        return Clusters()
    if len(text.encode()) > TEXT_BYTES_MAX:
        raise SchemaError(f"clusters: the text must not be longer than {TEXT_BYTES_MAX} bytes")
    parts: dict[str, tuple[str, ...]] = {}
    for part in tidy(text).split("/"):
        name, colon, rest = part.partition(":")
        if not colon:
            raise SchemaError(f"clusters: {part.strip()!r} has no cluster name; write it as {FORM!r}, or {FLAT}")
        name = name.strip()
        ids = tuple(rest.replace(",", " ").split())
        _check_part(name, ids, parts)
        parts[name] = ids
    standbys = parts.pop(STANDBYS, ())
    clusters = Clusters(tuple(parts.items()), standbys)
    _check_layout(clusters)
    return clusters


def _check_part(name: str, ids: tuple[str, ...], earlier_names: Iterable[str]) -> None:
    for word in (name, *ids):
        if not NAME.fullmatch(word):
            raise SchemaError(f"clusters: {word!r} is not a valid cluster name or station id; it must be {NAME_WANTED}")
    if name in earlier_names:
        raise SchemaError(f"clusters: {name} appears twice; list its stations in one part")
    if not ids:
        raise SchemaError(f"clusters: {name} has no station; add stations or remove the cluster")
    for word in ids:
        if ids.count(word) > 1:
            raise SchemaError(f"clusters: {word} appears twice in {name}; list it once")


def _check_layout(clusters: Clusters) -> None:
    if len(clusters.parts) > CLUSTERS_MAX:
        raise SchemaError(f"clusters: there are more than {CLUSTERS_MAX} clusters; use fewer and larger ones")
    numbers = {id: number for number, id in enumerate(clusters.ids(), 1)}
    names = {number: id for id, number in numbers.items()}
    named = {id for _, ids in clusters.parts for id in ids}
    for id in clusters.standbys:
        if id not in named:
            raise SchemaError(f"clusters: {id} is a standby but in no cluster; add it to the clusters of its gateway")
    fault = clusters.layout(numbers.get).fault(names.__getitem__, clusters.name)
    if fault is not None:
        raise SchemaError(f"clusters: {fault}; {_advice(len(clusters.parts))}")


def _advice(count: int) -> str:
    if count < 2:
        return f"write it as {FORM!r}, or {FLAT} for a single cluster"
    return f"a station listed in both clusters is their gateway; also list it in {STANDBYS!r} to make it a standby"
