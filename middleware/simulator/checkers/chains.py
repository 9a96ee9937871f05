"""Explains why one message causally precedes another."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from roamcast.middleware.simulator.checkers.history import Identity, Sent


def chain(identities: Sequence[Identity], by_label: Mapping[str, Sent], first: Sent, second: Sent) -> list[str]:
    """Return the shortest chain of program-order steps from `first` to `second`, one sentence per step."""
    came_from: dict[str, tuple[str, str]] = {}
    frontier = [second.label]
    while frontier and first.label not in came_from:
        following: list[str] = []
        for label in frontier:
            identity = identities[by_label[label].sender]
            for what, earlier in identity.log[: identity.log.index(("sent", label))]:
                if earlier not in came_from and earlier != second.label:
                    verb = "sent" if what == "sent" else "received"
                    came_from[earlier] = (label, f"{identity.host} {verb} {earlier} before it sent {label}")
                    following.append(earlier)
        frontier = following
    words: list[str] = []
    at = first.label
    while at != second.label and at in came_from:
        at, sentence = came_from[at]
        words.append(sentence)
    return words
