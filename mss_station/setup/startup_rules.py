"""The decision of a station with an empty directory, from its peers' answers: found, join or wait.

An empty directory cannot tell a first start from a lost volume, and a silent peer may hold the group. So a group is
founded only when every peer has said that it is empty too, and only by the peer with the first id. An API answers
even while its station is stopped, so a group without a running station is waited for too. A station is never declared
lost from here, because its empty directory may be the wrong volume.

If all volumes are empty, nothing shows that a group has ever existed. Only `--join-only` then prevents a new one.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from roamcast.mss_station.config.replacements import next_id
from roamcast.mss_station.config.schema import ENDED
from roamcast.mss_station.setup.directory_state import DirectoryState


@dataclass(frozen=True, slots=True)
class Found:
    """Found the group."""


@dataclass(frozen=True, slots=True)
class JoinAs:
    """Join under `id`."""

    id: str
    sponsors: tuple[str, ...]
    """The URLs of the members that are up."""
    members: tuple[str, ...]
    """The ids of the stations that have not ended."""
    needs_new_keys: bool = False
    """Whether the directory's unfinished join belongs to a station that has ended, so that it needs new keys."""


@dataclass(frozen=True, slots=True)
class Wait:
    """Ask again later."""

    reason: str


Decision = Found | JoinAs | Wait


def decide(
    own: DirectoryState, generation: int | None, answers: Mapping[str, DirectoryState | str], *, may_found: bool
) -> Decision:
    """Return the next step of a station that is no member yet.

    Args:
        own: The state that this station has announced.
        generation: That of the directory's unfinished join, if any.
        answers: By URL, each peer's state or the reason why it has given none.
        may_found: False if the operator has said that the group exists.
    """
    states = {url: answer for url, answer in answers.items() if isinstance(answer, DirectoryState)}
    members = {url: state for url, state in states.items() if state.state == "member" and state.group == own.group}
    if running := {url: state for url, state in members.items() if state.running}:
        return _join(own.id, generation, running)
    if members:
        ids = ", ".join(state.id for state in members.values())
        return Wait(f"group {own.group} exists, but none of its stations is up to invite this one; start {ids}")
    if not may_found:
        silent = [answer for answer in answers.values() if isinstance(answer, str)]
        return Wait("; ".join([f"no peer has a station of group {own.group}, and --join-only is set", *silent]))
    if obstacles := [text for url, answer in answers.items() if (text := _obstacle(own, url, answer))]:
        return Wait(f"a group is founded only when every peer reports an empty directory, but {'; '.join(obstacles)}")
    ids_seen = sorted(state.id for state in states.values())
    if len(set(ids_seen)) < len(ids_seen):
        return Wait(f"each peer needs an id and a URL of its own, but the peers answer as {', '.join(ids_seen)}")
    if own not in states.values():
        return Wait("none of the peers is this station; list its own API too, and run that on this directory")
    return Found() if ids_seen[0] == own.id else Wait(f"all peers are empty, so {ids_seen[0]} will found the group")


def _obstacle(own: DirectoryState, url: str, answer: DirectoryState | str) -> str | None:
    """Return why a peer's answer forbids founding a group, or None."""
    if isinstance(answer, str):
        return answer
    if answer.state not in ("empty", "joining", "member"):
        return f"{url} cannot tell yet; `mss-station up` must run on its directory"
    if answer.group != own.group:
        return f"{url} belongs to group {answer.group}, not {own.group}"
    if answer.state != "empty":
        return f"{answer.id} is joining a group"
    if answer.peers != own.peers:
        return f"{answer.id} has other peers ({', '.join(answer.peers)}); give all stations the same list"
    return None


def _join(id: str, generation: int | None, running: Mapping[str, DirectoryState]) -> JoinAs | Wait:
    known = {station.id: station for state in running.values() for station in state.stations}
    known |= {station.id: station for state in running.values() for station in state.stations if station.state in ENDED}
    needs_new_keys = False
    while id in known and known[id].state in ENDED:
        needs_new_keys |= known[id].generation == str(generation)
        id = next_id(id)
    if id in known and known[id].generation != str(generation):
        return Wait(
            f"{id} is a station of the group, but this directory is empty. If this is the wrong volume, mount the "
            "right one. If its data is gone, restore its backup here, or run at another station: mss-station stations "
            f"retire DIR {id} --lost; this one then joins as {next_id(id)}"
        )
    members = tuple(station.id for station in known.values() if station.state not in ENDED)
    return JoinAs(id, tuple(running), members, needs_new_keys)
