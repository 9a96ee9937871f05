"""The settings of the group, stored as `settings/<name>`. They can be set at any station and apply at all.

To add a setting, add an entry to `SETTINGS`; commands, validation and the manual follow from it. Use `_core` for a
field of `middleware.model.settings.Settings`, which then reaches the protocol cores through `core_settings`. Read any
other setting with `ConfigRegistry.value`. The cores' remaining timers depend on each other and keep their defaults.

A station stores and relays a setting that it does not know, but ignores it. A store may hold one of `WITHDRAWN`.
"""

from __future__ import annotations

import difflib
import logging
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final

from roamcast.middleware.model.settings import AUTO_COPIES, DAY, MIB, MS, SECOND, Settings
from roamcast.mss_station.config.agent_versions import LINK_VERSIONS, LOWEST_AGENT_VERSION, NEWEST, OLDEST
from roamcast.mss_station.config.cluster_syntax import FLAT, FORM, read_clusters
from roamcast.mss_station.config.host_lists import HOSTS_WANTED, NOBODY, read_hosts
from roamcast.mss_station.errors import SchemaError
from roamcast.transport.identity.relay_urls import RELAYS_WANTED, relay_urls
from roamcast.transport.limits import BODY_BYTES_MAX, ENDED_MAX, INT64_MAX, LIVE_ENTRIES_MAX
from roamcast.transport.values import (
    DURATION_UNITS,
    DURATIONS,
    SIZE_UNITS,
    SIZES,
    format_number,
    read_choice,
    read_count,
    read_duration,
    read_size,
    read_switch,
)

Plain = int | str
"""The value of a setting: integer microseconds, bytes or a count; a keyword; or the text of clusters, names or URLs."""

KIB: Final = 1 << 10
GIB: Final = 1 << 30
YEAR: Final = 366 * DAY
AUTO: Final = "auto"
NONE: Final = "none"
MISSED_HEARTBEATS: Final = 3
"""By default, a peer is down after this many heartbeats. Send windows and gateways wait for it until then."""
DEFAULT_DOWN_AFTER_MAX: Final = 15 * SECOND
LOGIN_EXEMPT: Final = "login-exempt"
FAILOVER: Final = "failover"
"""The setting that has only the value on. A store may hold off, which has no effect."""
WITHDRAWN: Final = {
    "lean-bodies": "every station stores every body",
    "spool-bytes-max": "the size of a backlog never discards it",
    "publish-peers": "stations send to each peer directly",
}
"""The former settings that a store or a script may name, with what stations do instead."""
AT_ONCE: Final = "takes effect at each station as soon as it arrives there"
AT_START: Final = "takes effect at the next start of each station, unless its station.toml overrides it"


class Kind(Enum):
    """The type of a setting's value."""

    DURATION = "duration"
    BYTES = "bytes"
    COUNT = "count"
    WORD = "word"
    CLUSTERS = "clusters"
    HOSTS = "hosts"
    URLS = "urls"


UNITS: Final = {Kind.DURATION: DURATIONS, Kind.BYTES: SIZES}
UNIT_NAMES: Final = {Kind.DURATION: DURATION_UNITS, Kind.BYTES: SIZE_UNITS}
READERS: Final = {Kind.DURATION: read_duration, Kind.BYTES: read_size, Kind.COUNT: read_count}


@dataclass(frozen=True, slots=True)
class Setting:
    """One setting. `about`, `wanted` and `effect` are also keys of `config list --settings --json`."""

    name: str
    kind: Kind
    about: str
    """Description for operators, in complete sentences."""
    default: Plain
    """The default while no other setting has a value; see `defaults`."""
    least: int = 1
    """The smallest valid number, in microseconds for a duration."""
    most: int = INT64_MAX
    """The largest valid number."""
    words: tuple[str, ...] = ()
    """The valid keywords. A setting of another kind than `Kind.WORD` accepts them besides numbers."""
    effect: str = AT_ONCE
    """Text that explains when a change takes effect."""
    field: str = ""
    """Name of the corresponding field of `Settings`, or "" if the protocol cores do not use the setting."""

    @property
    def wanted(self) -> str:
        """A description of the valid values, which completes "must be ..."."""
        if self.kind is Kind.WORD:
            return "one of " + ", ".join(self.words)
        if self.kind is Kind.CLUSTERS:
            return f"{FLAT}, or NAME: STATIONS / NAME: STATIONS / standbys: STATIONS (such as {FORM})"
        if self.kind is Kind.HOSTS:
            return HOSTS_WANTED
        if self.kind is Kind.URLS:
            return f"{RELAYS_WANTED}, or {NONE}"
        least = self.show(self.least)
        most = self.show(self.most)
        what = {Kind.DURATION: "a duration", Kind.BYTES: "a size", Kind.COUNT: "a whole number"}[self.kind]
        bounds = f"of at least {least}" if self.most == INT64_MAX else f"from {least} to {most}"
        units = f" (units: {UNIT_NAMES[self.kind]})" if self.kind in UNITS else ""
        others = ("0",) if self.least and self.name in OPTIONAL_LIMITS else self.words
        return f"{what} {bounds}{units}" + "".join(f", or {word}" for word in others)

    def check(self, value: Any) -> Plain:
        """Return `value` if it is valid for this setting. Raises SchemaError."""
        if self.kind is Kind.WORD or value in self.words:
            valid = value in self.words
        elif self.kind in (Kind.CLUSTERS, Kind.HOSTS, Kind.URLS):
            valid = isinstance(value, str)
            if valid:
                self.read(value)
        else:
            is_off = value == 0 and self.name in OPTIONAL_LIMITS
            valid = type(value) is int and (is_off or self.least <= value <= self.most)
        if self.name == FAILOVER and not valid:
            raise SchemaError(
                f"failover must be on, not {value!r}, because a destroyed station could otherwise lose stored "
                "messages; leave the setting out, and set copies to 1 if a station must never wait for a peer"
            )
        if not valid:
            shown = self.show(value) if type(value) is int and self.kind is not Kind.WORD else repr(value)
            raise SchemaError(f"{self.name} must be {self.wanted}, not {shown}")
        return value  # type: ignore[no-any-return]

    def read(self, text: str) -> Plain:
        """Parse and validate a value that was entered as text. Raises SchemaError."""
        word = read_choice(text, self.words)
        if word is not None or self.kind is Kind.WORD:
            return self.check(word or text)
        if self.kind is Kind.CLUSTERS:
            return str(read_clusters(text))
        if self.kind is Kind.HOSTS:
            return " ".join(read_hosts(self.name, text)) or NOBODY
        if self.kind is Kind.URLS:
            return " ".join(read_relay_list(text)) or NONE
        if self.name in OPTIONAL_LIMITS and read_switch(text) is False:
            return 0
        bare = read_count(text)
        number = READERS[self.kind](text) if bare is None else bare
        if number is None:
            hint = "; a comma is ambiguous, so write 1500 or 1.5" if "," in text else ""
            raise SchemaError(f"{self.name} must be {self.wanted}, not {text!r}{hint}")
        if bare is not None and self.kind is Kind.DURATION and not self.least <= number <= self.most:
            raise SchemaError(f"{self.name} must be {self.wanted}; {bare} without a unit means microseconds")
        return self.check(number)

    def warning(self, text: str) -> str | None:
        """Return a warning if `text` is a duration without a unit, which is often meant as milliseconds or seconds."""
        bare = read_count(text) if self.kind is Kind.DURATION else None
        if not bare:
            return None
        meant = f"; if you meant milliseconds, write {self.show(bare * MS)}" if bare * MS <= self.most else ""
        return f"{self.name}: {bare} has no unit and is read as microseconds, which is {self.show(bare)}{meant}"

    def show(self, value: Plain) -> str:
        """Format `value` in the form that `read` accepts."""
        units = UNITS.get(self.kind)
        if self.kind is Kind.CLUSTERS:
            return str(value) or FLAT
        return str(value) if units is None or isinstance(value, str) else format_number(value, units)


def read_relay_list(text: str) -> tuple[str, ...]:
    """Return the URLs in the value of the setting `relays`. Raises SchemaError."""
    if read_choice(text, (NONE, NOBODY)):
        return ()
    if not (urls := relay_urls(text.replace(",", " ").split())):
        raise SchemaError(f"relays must be {RELAYS_WANTED}, or {NONE}")
    return urls


def _core(name: str, kind: Kind, about: str, least: int = 1, most: int = INT64_MAX, *, field: str = "") -> Setting:
    """Define a setting of the protocol cores, with the default of its field in `Settings`."""
    field = field or name.replace("-", "_")
    return Setting(name, kind, about, getattr(Settings(), field), least, most, field=field)


OPTIONAL_LIMITS: Final = (
    "sender-rate",
    "sender-byte-rate",
    "sender-backlog-max",
    "recipient-backlog-max",
    "retained-bytes-max",
    "ping-idle-max",
    "forget-after",
)
"""The settings that 0, or the word off, turns off."""

SETTINGS: Final = {
    setting.name: setting
    for setting in (
        _core("message-bytes-max", Kind.BYTES, "Largest message body that a host may send.", 1, BODY_BYTES_MAX),
        Setting(
            FAILOVER,
            Kind.WORD,
            "A host resumes at another station while its own is down. This cannot be turned off.",
            "on",
            words=("on",),
        ),
        Setting(
            "copies",
            Kind.COUNT,
            "Number of stations that must store a message before it is acknowledged to its sender or delivered. With "
            "auto, a lone station keeps one copy and a larger group keeps two, but a pair goes on with one copy while "
            "one of its stations is down or cannot store. With 2, a pair waits instead.",
            AUTO,
            1,
            2,
            words=(AUTO,),
            field="copies",
        ),
        Setting(
            LOWEST_AGENT_VERSION,
            Kind.WORD,
            f"Oldest release whose agents and bridges may attach. From {NEWEST} on, which a new group starts with, a "
            "batch travels as one entry. The value can only rise. A change that would shut out enrolled hosts names "
            "them, and needs --confirm.",
            OLDEST,
            words=tuple(LINK_VERSIONS),
            effect=f"{AT_ONCE}; a rise makes its hosts attach again",
            field="lowest_version",
        ),
        _core("window-entries", Kind.COUNT, "Maximum number of unacknowledged messages sent to one host.", 1, 1 << 16),
        _core("window-bytes", Kind.BYTES, "Maximum size of unacknowledged messages sent to one host.", KIB, GIB),
        _core(
            "spool-grace",
            Kind.DURATION,
            "Age at which a message that a host or a station still needs moves from memory to the backlog on disk.",
            MS,
            DAY,
        ),
        Setting(
            "auto-trust",
            Kind.WORD,
            "Whether `dev --enrol`, `LocalGroup`, and `hosts enrol` without --groups put a new host into the host "
            "group trusted.",
            "off",
            words=("off", "on"),
        ),
        Setting("may-broadcast", Kind.HOSTS, "Hosts that may broadcast, durably or live.", "*"),
        Setting(
            "may-send-direct", Kind.HOSTS, "Hosts that may send direct messages, durable or live, to any host.", "*"
        ),
        Setting(
            "open-recipients",
            Kind.HOSTS,
            "Hosts, such as a backend, to which every host may send direct messages despite may-send-direct.",
            NOBODY,
        ),
        Setting(
            "topic-default",
            Kind.HOSTS,
            "Hosts that may send or receive on a topic that has no list for that permission. The subscriptions of a "
            "host that loses the permission end.",
            "*",
        ),
        _core(
            "sender-rate",
            Kind.COUNT,
            "Messages per second that a station accepts from one host. Further durable messages wait, and live ones "
            "are dropped. With 0, there is no limit.",
            0,
            SECOND,
        ),
        _core(
            "sender-byte-rate",
            Kind.BYTES,
            "Size of the bodies per second that a station accepts from one host, enforced like sender-rate. With 0, "
            "there is no limit.",
            0,
        ),
        _core(
            "sender-burst",
            Kind.DURATION,
            "Time for which a host that sends less saves up sender-rate and sender-byte-rate, to use them at once. "
            "Bodies below 16 KiB may use a tenth of it.",
            SECOND,
            3_600 * SECOND,
        ),
        _core(
            "sender-backlog-max",
            Kind.BYTES,
            "Maximum size of one host's unread messages for one recipient or topic. Further ones are refused. All its "
            "unread messages together stay below twice this size. With 0, there is no limit.",
            0,
        ),
        _core(
            "recipient-backlog-max",
            Kind.BYTES,
            "Size of one host's backlog beyond which further direct messages to it are refused. No stored message is "
            "discarded. With 0, there is no limit.",
            KIB,
        ),
        _core(
            "retained-bytes-max",
            Kind.BYTES,
            "Maximum size of the retained messages of all topics. A retained message that would exceed it is refused. "
            "With 0, there is no limit.",
            0,
        ),
        _core(
            "subscription-changes-max",
            Kind.COUNT,
            "Maximum number of Subscription events that one host has caused and not yet acknowledged. A further "
            "subscribe or unsubscribe waits, and so do the host's later messages.",
            100,
        ),
        Setting(
            LOGIN_EXEMPT,
            Kind.HOSTS,
            "Hosts whose logins never expire, such as a backend. Every other host is enrolled with valid_until, and "
            "cannot attach after that time. A change that would shut out enrolled hosts names them, and needs "
            "--confirm.",
            "*",
        ),
        Setting(
            "quota-exempt",
            Kind.HOSTS,
            "Hosts, such as a backend, to which sender-rate, sender-byte-rate, sender-backlog-max and "
            "retained-bytes-max do not apply.",
            NOBODY,
        ),
        _core(
            "away-max",
            Kind.DURATION,
            "Time that a message may wait for a host that is absent or acknowledges nothing. The host then expires: "
            "its subscriptions end, its backlog is discarded, and direct messages to it are refused until it returns "
            "and gets a Discontinuity.",
            SECOND,
            YEAR,
        ),
        _core(
            "ephemeral-away-max",
            Kind.DURATION,
            "Time that a host without a state file may be absent before its messages are discarded. At most away-max.",
            SECOND,
            YEAR,
        ),
        Setting(
            "forget-after",
            Kind.DURATION,
            "Time after which a revoked or erased host is deleted from the stations. Its name and key can be enrolled "
            "again 30 days later. With 0, such hosts are kept for ever.",
            0,
            30 * DAY,
            10 * YEAR,
        ),
        _core(
            "retain-bytes",
            Kind.BYTES,
            "Size of a station's message log, without the backlog, at which senders must wait. They also wait when "
            "only a tenth of the disk is free.",
            MIB,
        ),
        _core(
            "retain-rows",
            Kind.COUNT,
            "Number of entries in a station's message log, without the backlog, at which senders must wait.",
            1_000,
        ),
        _core(
            "attach-interval",
            Kind.DURATION,
            "Rate limit for one host: the average time between its attempts to attach.",
            MS,
            DAY,
        ),
        _core(
            "attach-burst",
            Kind.COUNT,
            "Number of attempts to attach that a host may make in a burst before attach-interval applies.",
            1,
            10_000,
        ),
        _core(
            "connection-memory-max",
            Kind.BYTES,
            "Maximum memory for the unread and unsent frames of all hosts at one station; one host may use a quarter. "
            "Beyond it, the largest connections are closed, which loses no durable message. Set it to a quarter of a "
            "station's memory limit.",
            32 * MIB,
        ),
        _core(
            "silence-slack",
            Kind.DURATION,
            "Time added to two ping intervals, after which a silent host is disconnected.",
            SECOND,
            DAY,
        ),
        _core(
            "ping-idle-max",
            Kind.DURATION,
            "Longest idle ping interval that agents may use, which bounds how long an idle host takes to notice a "
            "silent station. With 0, there is no limit.",
            0,
            DAY,
        ),
        _core(
            "heartbeat",
            Kind.DURATION,
            "Interval at which an idle station sends a heartbeat to its peers. At most down-after.",
            100 * MS,
            DAY,
        ),
        _core(
            "down-after",
            Kind.DURATION,
            "Time after which a silent station is considered down. The default is three heartbeats, from 3s to 15s.",
            200 * MS,
            DAY,
        ),
        _core(
            "clock-settle",
            Kind.DURATION,
            "Uptime that must pass after a jump of the wall clock before absent hosts can expire. It is also the "
            "interval at which a station looks for hosts to forget.",
            SECOND,
            YEAR,
        ),
        Setting(
            "presence",
            Kind.WORD,
            "Whether stations publish on the topics $presence/<host> which hosts are attached. Each attachment then "
            "costs one log entry.",
            "off",
            words=("off", "on"),
        ),
        Setting(
            "may-see-presence",
            Kind.HOSTS,
            "Hosts that may subscribe to presence, or ask whether a message has arrived. The subscriptions of a host "
            "that loses this permission end.",
            "*",
        ),
        _core("presence-grace", Kind.DURATION, "Time without a connection before a host is reported as away.", MS, DAY),
        _core(
            "topics-per-host",
            Kind.COUNT,
            "Maximum number of subscriptions of one host, including those to presence topics.",
            1,
            ENDED_MAX,
            field="topics_max",
        ),
        Setting(
            "mail-bytes",
            Kind.BYTES,
            "Maximum size of unacknowledged station mail to one station. Beyond it, further mail to it is refused.",
            64 * MIB,
            MIB,
            GIB,
        ),
        Setting(
            "mail-inbox-bytes",
            Kind.BYTES,
            "Maximum size of unread station mail at a station. Beyond it, further mail waits at its sender.",
            64 * MIB,
            MIB,
            GIB,
        ),
        Setting(
            "logs-keep",
            Kind.DURATION,
            "Time for which a station keeps the closed segments of its delivery log.",
            30 * DAY,
            3_600 * SECOND,
            YEAR,
        ),
        Setting(
            "log-level",
            Kind.WORD,
            "Lowest level of the messages that stations log.",
            "info",
            words=("debug", "info", "warning", "error"),
            effect=f"{AT_ONCE}, unless `run --log-level` overrides it",
        ),
        Setting(
            "relays",
            Kind.URLS,
            "Public URLs of the group's relays, through which hosts reach the stations if direct TCP fails. See "
            "`mss-station relay`.",
            NONE,
            effect="is written into each credential by `hosts enrol`, `hosts rekey` and `hosts refresh`",
        ),
        Setting(
            "clusters",
            Kind.CLUSTERS,
            "Division of the stations into clusters. A station in several clusters is their gateway and forwards "
            "messages; a standby takes over while the gateway is silent. An unlisted station belongs to the first "
            "cluster, unless it replaces a listed one. See `mss-station plan`.",
            "",
        ),
        _core(
            "live-delta",
            Kind.DURATION,
            "Maximum age of a live message; older ones are dropped. A change suspends live messages for this time.",
            10 * MS,
            60 * SECOND,
        ),
        _core(
            "live-skew",
            Kind.DURATION,
            "Maximum difference between station clocks. A station whose clock is further off refuses live messages.",
            MS,
            10 * SECOND,
        ),
        _core(
            "live-entries",
            Kind.COUNT,
            "Maximum number of causal predecessors listed in a live message (MAX_CB). Fewer give shorter headers and "
            "longer waits. With 0, each message waits until all earlier ones have expired, so few arrive in time.",
            0,
            LIVE_ENTRIES_MAX,
        ),
        Setting(
            "spacing-us",
            Kind.COUNT,
            "Microseconds between ticks for each host that a tick delivers to, while deliveries follow each other "
            "closely. Larger values batch more work, up to 20 ms per tick; 0 gives the lowest latency.",
            20,
            0,
            SECOND,
            effect=AT_START,
        ),
        Setting(
            "durability",
            Kind.WORD,
            "Failure that a commit survives: a power loss (power), or only a crash of the process (process).",
            "power",
            words=("power", "process"),
            effect=AT_START,
        ),
    )
}

ORDERED_PAIRS: Final = (("heartbeat", "down-after"), ("ephemeral-away-max", "away-max"))
"""Pairs of settings in which the first must not exceed the second."""

LOG_LEVELS: Final = {word: getattr(logging, word.upper()) for word in SETTINGS["log-level"].words}


def setting(name: str) -> Setting:
    """Return the setting with this name. Raises SchemaError with a suggestion."""
    if name in SETTINGS:
        return SETTINGS[name]
    if name in WITHDRAWN:
        raise SchemaError(f"the setting {name} was withdrawn, because {WITHDRAWN[name]}; leave it out")
    similar = difflib.get_close_matches(name.lower().replace("_", "-"), SETTINGS, 3, 0.5) or _sharing_words(name)
    hint = f"did you mean {', '.join(similar)}?" if similar else "`mss-station config list DIR --settings` shows all"
    raise SchemaError(f"unknown setting {name!r}; {hint}")


def is_void(name: str, value: object) -> bool:
    """Return whether a stored value belongs to a withdrawn mode, and so has no effect."""
    return name in WITHDRAWN or (name == FAILOVER and value == "off")


def _sharing_words(name: str) -> list[str]:
    words = set(name.lower().replace("_", "-").split("-"))
    return [other for other in SETTINGS if words & set(other.split("-"))][:3]


def host_lists(values: Mapping[str, Plain]) -> dict[str, tuple[str, ...]]:
    """Return the names in each setting that lists hosts, using the default for a setting without a value."""
    lists = (each for each in SETTINGS.values() if each.kind is Kind.HOSTS)
    return {each.name: read_hosts(each.name, str(values.get(each.name, each.default))) for each in lists}


def defaults(values: Mapping[str, Plain]) -> dict[str, Plain]:
    """Return the default of every setting, given the settings that have `values`. down-after follows heartbeat."""
    found = {name: definition.default for name, definition in SETTINGS.items()}
    missed = MISSED_HEARTBEATS * int(values.get("heartbeat", 0))
    found["down-after"] = max(int(found["down-after"]), min(missed, DEFAULT_DOWN_AFTER_MAX))
    return found


def contradictions(values: Mapping[str, Plain]) -> list[tuple[str, str]]:
    """Return the ORDERED_PAIRS that `values` violate, using the default for a setting without a value."""
    effective = {**defaults(values), **values}
    return [(low, high) for low, high in ORDERED_PAIRS if effective[low] > effective[high]]  # type: ignore[operator]


def check_pairs(values: Mapping[str, Plain], changed: str) -> None:
    """Raise SchemaError if the new value of `changed` contradicts another setting."""
    effective = {**defaults(values), **values}
    for low, high in contradictions(values):
        if changed in (low, high):
            low_value, high_value = (SETTINGS[name].show(effective[name]) for name in (low, high))
            remedy = f"raise settings/{high}" if changed == low else f"lower settings/{low}"
            raise SchemaError(f"{low} must not be above {high}, but {low_value} is above {high_value}; {remedy} first")


def core_settings(values: Mapping[str, Plain]) -> Settings:
    """Return the settings of the protocol cores.

    If concurrent writes have made a pair contradictory, both of its settings use their defaults.
    """
    ignored = {name for pair in contradictions(values) for name in pair}
    valid = {name: value for name, value in values.items() if name not in ignored}
    effective = defaults(valid) | valid
    chosen: dict[str, Any] = {SETTINGS[name].field: value for name, value in effective.items() if SETTINGS[name].field}
    if effective["copies"] == AUTO:
        chosen["copies"] = AUTO_COPIES
    chosen["lowest_version"] = LINK_VERSIONS[chosen["lowest_version"]]
    return Settings(**chosen)
