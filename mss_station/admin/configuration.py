"""`Admin.config`: the entries of the replicated configuration, by key."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from roamcast.middleware.model.config_records import Entry, Version
from roamcast.mss_station.admin.client import session
from roamcast.mss_station.admin.entries import Change, ConfigEntry, config_entry, read_write
from roamcast.mss_station.admin.groups import drop_requests, unknown_names
from roamcast.mss_station.config import schema
from roamcast.mss_station.config import text as config_text
from roamcast.mss_station.config.agent_versions import LOWEST_AGENT_VERSION
from roamcast.mss_station.config.settings import LOGIN_EXEMPT, SETTINGS, host_lists
from roamcast.mss_station.config.topic_schema import (
    GROUPS,
    TOPICS,
    check_group,
    check_names,
    format_names,
    parse_names,
    split_topic,
)
from roamcast.mss_station.errors import NotFound
from roamcast.mss_station.requests.answers import check_answer
from roamcast.mss_station.store import read_entries, read_found, read_history, read_lan
from roamcast.mss_station.system.clock import utc_text
from roamcast.mss_station.system.control import Json, ask
from roamcast.mss_station.system.files import read_station
from roamcast.mss_station.system.markers import quoted

ONE_COPY = (
    "with settings/copies 1, a host may have to wait for a station that is down, and losing that station can lose "
    "acknowledged messages"
)


@dataclass(frozen=True, slots=True)
class PastWrite:
    """A write in the history of a key."""

    entry: ConfigEntry
    is_current: bool
    lost_to: Version | None
    """The version of the concurrent write that won against this one."""
    known_at: str
    """The UTC time at which this station stored the write."""


class Config:
    """The configuration entries that the stations of a group replicate, as `mss-station config` shows them."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def get(self, key: str) -> ConfigEntry:
        """Return an entry. Raises `NotFound`, also for a setting that has its default."""
        read_station(self._path)
        found = _existing(read_entries(self._path, [key, f"{key}/"]), key)
        if key not in found:
            raise NotFound(f"there is no entry {key!r}; {config_text.key_hint(key)}")
        return found[key]

    def list(self, prefix: str = "") -> tuple[ConfigEntry, ...]:
        """Return the entries whose key starts with `prefix`, sorted by key."""
        read_station(self._path)
        family, slash, _ = prefix.partition("/")
        entries = read_entries(self._path, [family + slash]) if slash else read_lan(self._path).entries
        return tuple(entry for key, entry in sorted(_existing(entries, prefix).items()) if key.startswith(prefix))

    def found(self, prefix: str = "") -> tuple[ConfigEntry, ...]:
        """Return lost+found: the entries that the group deleted during a long downtime of this station."""
        read_station(self._path)
        return tuple(config_entry(line.entry) for line in read_found(self._path) if line.entry.key.startswith(prefix))

    def history(self, key: str) -> tuple[PastWrite, ...]:
        """Return the writes of a key that this station has recorded, newest first."""
        read_station(self._path)
        current = read_entries(self._path, [key]).get(key)
        return tuple(
            PastWrite(
                config_entry(write.entry),
                current is not None and current.version == write.entry.version,
                write.lost_to,
                utc_text(write.wall),
            )
            for write in reversed(read_history(self._path, key))
        )

    def set(self, key: str, text: str, *, confirm: bool = False) -> Change:
        """Write an entry, given as the text that `mss-station config set` takes. `confirm` is as in `Settings.set`."""
        is_list = key.startswith(GROUPS) or (key.startswith(TOPICS) and split_topic(key)[1])
        keep = check_names(key, parse_names(key, text)) if is_list else ()
        if key.removeprefix(schema.SETTINGS) in SETTINGS:  # a list that is far too long would not fit into a request
            config_text.read_value(key, text, None)
        if key == schema.setting_key(LOGIN_EXEMPT) and not confirm:
            from roamcast.mss_station.admin.logins import check_nobody_shut_out  # no other change needs it

            check_nobody_shut_out(self._path, text)
        elif key == schema.setting_key(LOWEST_AGENT_VERSION) and not confirm:
            from roamcast.mss_station.admin.agent_versions import check_no_agent_shut_out

            check_no_agent_shut_out(self._path, text)
        change = self._change({"command": "config set", "key": key, "text": text}, keep)
        warnings = [config_text.value_warning(key, text)]
        if key == schema.setting_key("copies") and change.writes[0].entry.value == 1:
            warnings.append(ONE_COPY)
        unknown = unknown_names(self._path, _listed_names(change.writes[0].entry))
        return replace(
            change, unknown={key: unknown} if unknown else {}, warnings=(*filter(None, warnings), *change.warnings)
        )

    def delete(self, key: str) -> Change:
        """Delete a setting, a permission list, a host group, or a topic without permission lists."""
        return self._change({"command": "config delete", "key": key}, ())

    def declare_fresh(self) -> bool:
        """Let a running station accept changes although no up-to-date peer has answered since a long downtime.

        Returns:
            Whether the configuration was stale.

        Raises:
            NotRunning: The station is stopped.
        """
        return bool(check_answer(ask(self._path, {"command": "declare-fresh"}))["was_stale"])

    def _change(self, request: Json, members_kept: Iterable[str]) -> Change:
        path, key = self._path, request["key"]
        before = []
        if key.startswith(GROUPS):
            check_group(key.removeprefix(GROUPS))
            before = drop_requests(path, key.removeprefix(GROUPS), members_kept)
        if_unanswered = (
            f"the change may or may not have been made; check with mss-station config get {quoted(path)} {key}"
        )
        with session(path, if_unanswered) as station:
            for step in before:
                station.request(step)
            version = station.request(request)["version"]
        return Change((key,), (read_write(path, key, version),), {}, station.warnings, station.single_copy)


def _listed_names(entry: ConfigEntry) -> Sequence[str]:
    """Return the hosts and groups that a permission list, a group or a setting names."""
    name = entry.key.removeprefix(schema.SETTINGS)
    if name in SETTINGS:
        return host_lists({name: entry.value}).get(name, ())
    return entry.value if isinstance(entry.value, list) else ()


def _existing(entries: Mapping[str, Entry], asked: str) -> dict[str, ConfigEntry]:
    """Describe the entries that are not deleted. A group includes its member entries, unless those are `asked` for."""
    found = {}
    members: dict[str, list[Entry]] = {}
    for key, entry in entries.items():
        if entry.value is None:
            continue
        if key.startswith(GROUPS) and key.count("/") == 2 and asked.count("/") < 2:
            members.setdefault(key.rpartition("/")[0], []).append(entry)
        else:
            found[key] = config_entry(entry)
    for key, added in members.items():
        newest = config_entry(max(added, key=lambda entry: entry.version))
        own = found.get(key, newest)
        listed = own.value if isinstance(own.value, list) else []
        names = sorted({*map(str, listed), *(entry.key.rpartition("/")[2] for entry in added)})
        latest = max(own, newest, key=lambda entry: entry.version)
        found[key] = replace(latest, key=key, value=names, text=format_names(names))
    return found
