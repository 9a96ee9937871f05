"""The settings of the group, stored as `settings/<name>`. They can be set at any station and apply at all.

To add a setting, add an entry to `SETTINGS`; commands, validation and the manual follow from it. Use `_core` for a
field of `middleware.model.settings.Settings`, which then reaches the protocol cores through `core_settings`. Read any
other setting with `ConfigRegistry.value`. The cores' remaining timers depend on each other and keep their defaults.

A station of an older release stores and relays a setting that it does not know, but ignores it. During an upgrade, a
new setting therefore applies only at the upgraded stations.
"""

from __future__ import annotations

import difflib
import logging
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final

from roamcast.middleware.model.settings import DAY, MIB, MS, SECOND, Settings
from roamcast.mss_station.config.cluster_syntax import FLAT, FORM, read_clusters
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.system.units import DURATIONS, SIZES, format_number, read_number
from roamcast.transport.limits import BODY_BYTES_MAX, ENDED_MAX, INT64_MAX, LIVE_ENTRIES_MAX, SLOT_MAX

Plain = int | str
"""The value of a setting: integer microseconds, bytes or a count; a keyword; or the text of a cluster layout."""

KIB: Final = 1 << 10
GIB: Final = 1 << 30
YEAR: Final = 366 * DAY
AT_ONCE: Final = "takes effect at each station as soon as it arrives there"
AT_START: Final = "takes effect at the next start of each station, unless its station.toml overrides it"


class Kind(Enum):
    """The type of a setting's value."""

    DURATION = "duration"
    BYTES = "bytes"
    COUNT = "count"
    WORD = "word"
    CLUSTERS = "clusters"


UNITS: Final = {Kind.DURATION: DURATIONS, Kind.BYTES: SIZES}


@dataclass(frozen=True, slots=True)
class Setting:
    """One setting. `about`, `wanted` and `effect` are also keys of `config list --settings --json`."""

    name: str
    kind: Kind
    about: str
    """Description for operators, in complete sentences."""
    default: Plain
    least: int = 1
    """The smallest valid number, in microseconds for a duration."""
    most: int = INT64_MAX
    """The largest valid number."""
    words: tuple[str, ...] = ()
    """The valid keywords of a setting of `Kind.WORD`."""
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
        least = self.show(self.least)
        most = self.show(self.most)
        what = {Kind.DURATION: "a duration", Kind.BYTES: "a size", Kind.COUNT: "a whole number"}[self.kind]
        bounds = f"of at least {least}" if self.most == INT64_MAX else f"from {least} to {most}"
        units = f" (units: {', '.join(UNITS[self.kind])})" if self.kind in UNITS else ""
        return f"{what} {bounds}{units}"

    def check(self, value: Any) -> Plain:
        """Return `value` if it is valid for this setting. Raises SchemaError."""
        if self.kind is Kind.WORD:
            valid = value in self.words
        elif self.kind is Kind.CLUSTERS:
            valid = isinstance(value, str)
            if valid:
                read_clusters(value)
        else:
            valid = type(value) is int and self.least <= value <= self.most
        if not valid:
            shown = self.show(value) if type(value) is int and self.kind is not Kind.WORD else repr(value)
            raise SchemaError(f"{self.name} must be {self.wanted}, not {shown}")
        return value  # type: ignore[no-any-return]

    def read(self, text: str) -> Plain:
        """Parse and validate a value that was entered as text. Raises SchemaError."""
        if self.kind is Kind.WORD:
            return self.check(text)
        if self.kind is Kind.CLUSTERS:
            return str(read_clusters(text))
        number = read_number(text, UNITS.get(self.kind, {}))
        if number is None:
            raise SchemaError(f"{self.name} must be {self.wanted}, not {text!r}")
        if text.strip().isdigit() and self.kind is Kind.DURATION and not self.least <= number <= self.most:
            raise SchemaError(f"{self.name} must be {self.wanted}; {text} without a unit means microseconds")
        return self.check(number)

    def show(self, value: Plain) -> str:
        """Format `value` in the form that `read` accepts."""
        units = UNITS.get(self.kind)
        if self.kind is Kind.CLUSTERS:
            return str(value) or FLAT
        return str(value) if units is None or isinstance(value, str) else format_number(value, units)


def _core(name: str, kind: Kind, about: str, least: int = 1, most: int = INT64_MAX, *, field: str = "") -> Setting:
    """Define a setting of the protocol cores, with the default of its field in `Settings`."""
    field = field or name.replace("-", "_")
    return Setting(name, kind, about, getattr(Settings(), field), least, most, field=field)


PUBLISH_PEERS: Final = 8
"""The default of `publish-peers`, chosen by measurement; see docs/reference/station-link.md."""

SETTINGS: Final = {
    setting.name: setting
    for setting in (
        _core("message-bytes-max", Kind.BYTES, "Largest message body that a host may send.", 1, BODY_BYTES_MAX),
        _core(
            "copies",
            Kind.COUNT,
            "Number of stations that must store a message before it is acknowledged to its sender or delivered.",
            1,
            2,
        ),
        _core(
            "lean-bodies",
            Kind.BYTES,
            "Size from which a direct message's body is stored only at its origin and where its recipient is expected, "
            "which saves traffic and disk space. A recipient that has moved gets it one round trip later, and it is "
            "lost if those stations are lost. With 0, or with copies set to 2, every station stores every body.",
            0,
            BODY_BYTES_MAX,
            field="lean_bytes",
        ),
        _core("window-entries", Kind.COUNT, "Maximum number of unacknowledged messages sent to one host.", 1, 1 << 16),
        _core("window-bytes", Kind.BYTES, "Maximum size of unacknowledged messages sent to one host.", KIB, GIB),
        _core("spool-grace", Kind.DURATION, "Time that a host is absent before its messages move to a spool.", MS, DAY),
        _core(
            "spool-bytes-max",
            Kind.BYTES,
            "Maximum size of the spool of one absent host. Beyond it, the host's messages are discarded and it gets a "
            "Discontinuity.",
            KIB,
        ),
        _core(
            "away-max",
            Kind.DURATION,
            "Time that a host may be absent before its messages are discarded and it gets a Discontinuity.",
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
        _core(
            "retain-bytes",
            Kind.BYTES,
            "Size of a station's message log at which senders must wait. They also wait when less than a tenth of the "
            "disk is free.",
            MIB,
        ),
        _core(
            "retain-rows", Kind.COUNT, "Number of entries in a station's message log at which senders must wait.", 1_000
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
            "silence-slack",
            Kind.DURATION,
            "Time added to two ping intervals, after which a silent host is disconnected.",
            SECOND,
            DAY,
        ),
        _core(
            "heartbeat",
            Kind.DURATION,
            "Interval at which an idle station sends a heartbeat to its peers. At most down-after.",
            100 * MS,
            DAY,
        ),
        _core("down-after", Kind.DURATION, "Time after which a silent station is considered down.", 200 * MS, DAY),
        _core(
            "clock-settle",
            Kind.DURATION,
            "Uptime that must pass after a jump of the wall clock before absent hosts can expire.",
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
            "clusters",
            Kind.CLUSTERS,
            "Division of the stations into clusters. A station in several clusters is their gateway and forwards "
            "messages; a standby takes over while the gateway is silent. An unlisted station belongs to the first "
            "cluster. See `mss-station plan`.",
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
            "publish-peers",
            Kind.COUNT,
            "Number of peers above which a station sends frames for all peers by PUB/SUB, on a separate port.",
            PUBLISH_PEERS,
            1,
            SLOT_MAX,
        ),
        Setting(
            "spacing-us",
            Kind.COUNT,
            "Microseconds between ticks per attached host. Larger values batch more work; 0 gives the lowest latency.",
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
    similar = difflib.get_close_matches(name.lower().replace("_", "-"), SETTINGS, 3, 0.5) or _sharing_words(name)
    hint = f"did you mean {', '.join(similar)}?" if similar else "`mss-station config list DIR --settings` shows all"
    raise SchemaError(f"unknown setting {name!r}; {hint}")


def _sharing_words(name: str) -> list[str]:
    words = set(name.lower().replace("_", "-").split("-"))
    return [other for other in SETTINGS if words & set(other.split("-"))][:3]


def contradictions(values: Mapping[str, Plain]) -> list[tuple[str, str]]:
    """Return the ORDERED_PAIRS that `values` violate, using the default for a setting without a value."""
    effective = {name: values.get(name, definition.default) for name, definition in SETTINGS.items()}
    return [(low, high) for low, high in ORDERED_PAIRS if effective[low] > effective[high]]  # type: ignore[operator]


def check_pairs(values: Mapping[str, Plain], changed: str) -> None:
    """Raise SchemaError if the new value of `changed` contradicts another setting."""
    for low, high in contradictions(values):
        if changed in (low, high):
            low_value, high_value = (
                SETTINGS[name].show(values.get(name, SETTINGS[name].default)) for name in (low, high)
            )
            remedy = f"lower settings/{low}" if changed == high else f"raise settings/{high}"
            raise SchemaError(f"{low} must not be above {high}, but {low_value} is above {high_value}; {remedy} first")


def core_settings(values: Mapping[str, Plain]) -> Settings:
    """Return the settings of the protocol cores.

    If concurrent writes have made a pair contradictory, both of its settings use their defaults.
    """
    ignored = {name for pair in contradictions(values) for name in pair}
    chosen: dict[str, Any] = {
        SETTINGS[name].field: value for name, value in values.items() if SETTINGS[name].field and name not in ignored
    }
    return Settings(**chosen)
