"""The names of stations, hosts and topics, in place of the numbers that the logs and the checks use."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property

from humanize import natural_list

from roamcast.analytics.checks.report import Report
from roamcast.analytics.model.ids import topic_text
from roamcast.analytics.report.formatting import NAME_MAX, shown
from roamcast.middleware.model.rows import HOST_BITS, PRESENCE, PRESENCE_PREFIX, WILDCARD
from roamcast.middleware.model.topics import HOST_PLACEHOLDER

_MENTION = re.compile(
    r"(?<![^\s(])(?:"
    r"station (?P<slot>\d{1,4})(?P<aside> \([^ ()]+\))?"
    r"|stations (?P<slots>\d{1,4}(?:(?:, | and )\d{1,4})+|\d{1,4})"
    r"|(?P<twice>2 times)"
    r"|topic (?P<topic>\d+)"
    r"|the presence of host (?P<present>\d+)"
    r"|(?:the topic of host (?P<owner>\d+)|all topics) in family (?P<family>\d+)"
    r")(?![^\s,;:)'])"
)
"""The ways in which findings mention stations, topics (see `model.ids.topic_text`) and a count of two."""


@dataclass(frozen=True)
class Names:
    """Names by number. They come from logs and key files, so they are untrusted text."""

    stations: Mapping[int, str] = field(default_factory=dict)
    hosts: Mapping[int, str] = field(default_factory=dict)
    topics: Mapping[int, str] = field(default_factory=dict)
    paths: frozenset[str] = frozenset()
    """The files of the run. Their names are never changed."""

    @classmethod
    def of(cls, report: Report, topics: Mapping[int, str] | None = None) -> Names:
        """Return the names in the logs of a run, with those of the topics from the key files."""
        hosts = {host: name for (host, _), name in zip(report.roster.clients, report.roster.names, strict=True)}
        paths = frozenset(file.path for file in report.loaded.segments if _MENTION.search(file.path))
        return cls(report.known_names, hosts, topics or {}, paths)

    @cached_property
    def prefixes(self) -> dict[int, str]:
        """The names of the topics. For a family, that is the prefix to which a host's name is added."""
        prefixes = {number: name.removesuffix(HOST_PLACEHOLDER) for number, name in self.topics.items()}
        return prefixes | {PRESENCE: PRESENCE_PREFIX}

    @cached_property
    def _uses(self) -> Counter[str]:
        return Counter(self.stations.values())

    def station(self, slot: int) -> str:
        """Return a station's name. The slot is added if the name alone could mean another station."""
        if not (name := self.stations.get(slot)):
            return str(slot)
        return shown(name, NAME_MAX) + (f" (slot {slot})" if self._uses[name] > 1 or name.isdigit() else "")

    def topic(self, number: int) -> str:
        """Return a topic in words, such as "topic news"."""
        return self.in_text(topic_text(number))

    def in_text(self, witness: str) -> str:
        """Return the text of a finding with names in place of numbers, as far as they are known."""
        path = next((path for path in self.paths if witness.startswith(path)), "")
        return path + _MENTION.sub(self._named, witness[len(path) :])

    def _named(self, mention: re.Match[str]) -> str:
        if mention["twice"]:
            return "twice"
        if mention["slot"]:
            slot, aside = int(mention["slot"]), mention["aside"] or ""
            return f"station {self.station(slot)}{'' if aside == f' ({self.stations.get(slot)})' else aside}"
        if mention["slots"]:
            return "stations " + natural_list(
                [self.station(int(slot)) for slot in re.findall(r"\d+", mention["slots"])]
            )
        if mention["present"]:
            return f"the presence of host {self._host(mention['present'])}"
        number = int(mention["topic"] or 0) or int(mention["family"] or 0) << HOST_BITS
        if number not in self.prefixes:
            return mention[0]
        member = "" if mention["topic"] else self._host(mention["owner"]) if mention["owner"] else WILDCARD
        return f"topic {shown(self.prefixes[number], NAME_MAX)}{member}"

    def _host(self, number: str) -> str:
        return shown(self.hosts.get(int(number), number), NAME_MAX)
