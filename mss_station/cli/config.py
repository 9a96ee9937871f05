"""`mss-station config`: read and write the configuration that the stations of a group replicate."""

from __future__ import annotations

import argparse
import json
import re
import sys
from collections.abc import Sequence
from typing import Any, Final

from roamcast.middleware.errors import Error
from roamcast.middleware.model.config_records import Entry, LanImage, PutHistory, Version
from roamcast.mss_station.admin.client import apply_change, check_answer
from roamcast.mss_station.cli.arguments import (
    RUNNING_STATION,
    Commands,
    add_command,
    add_group,
    check_station_directory,
)
from roamcast.mss_station.cli.output import format_table
from roamcast.mss_station.config import schema
from roamcast.mss_station.config import text as config_text
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.settings import AT_ONCE, SETTINGS, Setting
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.config.updates import describe_overridden, lost_to, read_outcome
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.store import read_found, read_history
from roamcast.mss_station.system.control import Json, NotRunning, ask

CELL_CHARS: Final = 72
"""Longest value shown in a table. `config get` shows the whole value."""

NEGATIVE: Final = re.compile(r"-\d")

ONE_COPY: Final = (
    "warning: with failover on and settings/copies 1, a host may have to wait for a station that is down, and losing "
    "that station can lose acknowledged messages"
)


class _Parser(argparse.ArgumentParser):
    """A parser that treats "-1d" as a value, so that the error describes the value instead of an unknown option."""

    def parse_known_args(  # type: ignore[override]
        self, args: Sequence[str] | None = None, namespace: Any = None
    ) -> tuple[argparse.Namespace, list[str]]:
        words = list(args or ())  # the words after `config NAME`
        values = [word for word in words if NEGATIVE.match(word)]
        if values and "--" not in words:
            words = [*(word for word in words if word not in values), "--", *values]
        return super().parse_known_args(words, namespace)


def add_parsers(commands: Commands) -> None:
    """Add the `config` commands."""
    group = add_group(commands, "config", "Read and change the configuration of the group.", parser_class=_Parser)
    key_help = f"Key of the entry: {config_text.KEY_FORMS}."
    example = "/var/lib/s1 settings/away-max"

    parser = add_command(group, "get", get, "Show one entry, or the default of a setting.", example=example)
    parser.add_argument("key", metavar="KEY", help=key_help)

    parser = add_command(
        group, "set", put, "Write an entry. It is replicated to every station.", example=f"{example} 14d"
    )
    parser.add_argument("key", metavar="KEY", help=key_help)
    parser.add_argument(
        "value",
        metavar="VALUE",
        help="For a setting, a duration (30d), a size (256MiB), a number or a word. For a permission or a group, "
        "comma-separated names. For any other entry, one JSON object.",
    )

    parser = add_command(
        group,
        "delete",
        delete,
        "Delete an entry.",
        "A setting returns to its default, and a permission is granted to every host again. Groups, and topics without "
        "permission lists, can also be deleted.",
        example=example,
    )
    parser.add_argument("key", metavar="KEY", help=key_help)

    parser = add_command(group, "list", list_entries, "List entries or settings.", example="/var/lib/s1 settings/")
    parser.add_argument(
        "prefix", metavar="PREFIX", nargs="?", default="", help="List only the keys that start with this text."
    )
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument(
        "--settings", action="store_true", help="List every setting with its value, default, range and description."
    )
    choice.add_argument(
        "--found",
        action="store_true",
        help="List lost+found: entries that were set aside because the group deleted them during a long downtime of "
        "this station.",
    )

    parser = add_command(
        group,
        "history",
        history,
        "Show the writes of an entry, newest first.",
        "The list includes writes that lost to a concurrent write at another station.",
        example=example,
    )
    parser.add_argument("key", metavar="KEY", help=key_help)

    add_command(
        group,
        "declare-fresh",
        declare_fresh,
        "Let a station with a stale configuration accept changes again.",
        "After a long downtime a station refuses changes until it has synchronised with an up-to-date peer, because it "
        "may still have entries that the group has deleted. Use this command only if no such peer will return, for "
        "example in order to declare the missing stations lost. It applies until the station restarts.",
        example="/var/lib/s1",
        directory=RUNNING_STATION,
    )


# ---- reading ----


def get(options: argparse.Namespace) -> str:
    """Return the value of one entry, or the default of a setting that has no entry."""
    _, image, registry = read_configuration(options.dir)
    key = options.key
    entry = _existing_entries(image).get(key)
    if entry is not None:
        if options.json:
            return json.dumps(config_text.describe(entry), indent=1)
        overridden = lost_to(read_history(options.dir, key), entry.version)
        return "\n".join([config_text.shown(entry), *(describe_overridden(write.entry) for write in overridden)])
    setting = _setting_of(key)
    if setting is None:
        raise SchemaError(f"there is no entry {key!r}; {config_text.key_hint(key)}")
    default = registry.default(setting.name)
    if options.json:
        return json.dumps({"key": key, "value": default, "default": True})
    return f"{setting.show(default)} (default)"


def list_entries(options: argparse.Namespace) -> str:
    """Return a list of the entries, of the settings, or of lost+found."""
    _, image, registry = read_configuration(options.dir)
    if options.settings:
        return _settings_json(registry) if options.json else _settings_table(registry)
    if options.found:
        entries = [found.entry for found in read_found(options.dir)]
    else:
        entries = [entry for _, entry in sorted(_existing_entries(image).items())]
    entries = [entry for entry in entries if entry.key.startswith(options.prefix)]
    if options.json:
        return json.dumps([config_text.describe(entry) for entry in entries], indent=1)
    rows = [
        [entry.key, _shorten(config_text.shown(entry)), entry.version.node, config_text.time_of(entry.version)]
        for entry in entries
    ]
    return format_table(["key", "value", "written by", "time (UTC)"], rows) or "no entries"


def _shorten(text: str) -> str:
    return text if len(text) <= CELL_CHARS else f"{text[: CELL_CHARS - 4]} ..."


def _settings_json(registry: ConfigRegistry) -> str:
    settings = [
        {
            "name": setting.name,
            "value": registry.value(setting.name),
            "default": registry.default(setting.name),
            "kind": setting.kind.value,
            "wanted": setting.wanted,
            "about": setting.about,
            "effect": setting.effect,
        }
        for setting in SETTINGS.values()
    ]
    return json.dumps(settings, indent=1)


def _settings_table(registry: ConfigRegistry) -> str:
    rows = []
    for setting in SETTINGS.values():
        value = registry.value(setting.name)
        shown = "" if value is None else _shorten(setting.show(value))
        description = f"{setting.about} Must be {setting.wanted}."
        rows.append([setting.name, shown, setting.show(registry.default(setting.name)), description])
    return format_table(["setting", "value", "default", "description"], rows)


def history(options: argparse.Namespace) -> str:
    """Return the writes of one key that this station has recorded, newest first."""
    _, image, _ = read_configuration(options.dir)
    writes = read_history(options.dir, options.key)[::-1]
    if not writes:
        raise SchemaError(f"this station has recorded no write of {options.key!r}")
    current = image.entries.get(options.key)
    if options.json:
        return json.dumps([_write_json(write, current) for write in writes], indent=1)
    rows = [
        [
            config_text.time_of(write.entry.version),
            config_text.shown(write.entry),
            write.entry.version.node,
            _write_state(write, current),
        ]
        for write in writes
    ]
    return format_table(["time (UTC)", "value", "written by", "state"], rows)


def _is_current(write: PutHistory, current: Entry | None) -> bool:
    return current is not None and current.version == write.entry.version


def _write_json(write: PutHistory, current: Entry | None) -> Json:
    return {
        **config_text.describe(write.entry),
        "state": "holds" if _is_current(write, current) else "lost" if write.lost_to else "replaced",
        "lost_to": list(write.lost_to) if write.lost_to else None,
        "known_here": config_text.utc_text(write.wall),
    }


def _write_state(write: PutHistory, current: Entry | None) -> str:
    if write.lost_to is not None:
        return f"lost to the concurrent write of {write.lost_to.node} at {config_text.time_of(write.lost_to)}"
    return "current" if _is_current(write, current) else "replaced"


# ---- writing ----


def put(options: argparse.Namespace) -> str:
    """Write an entry."""
    answer = apply_change(
        options.dir,
        {"command": "config set", "key": options.key, "text": options.value},
        lambda station: {"version": list(station.updates.set(options.key, options.value))},
        _if_unanswered(options),
    )
    if options.key in (f"{schema.SETTINGS}copies", f"{schema.SETTINGS}failover"):
        settings = read_configuration(options.dir)[2].settings()
        if settings.failover and settings.copies == 1:
            sys.stderr.write(f"{ONE_COPY}\n")
    return _report(options, Version(*answer["version"]))


def delete(options: argparse.Namespace) -> str:
    """Delete an entry."""
    answer = apply_change(
        options.dir,
        {"command": "config delete", "key": options.key},
        lambda station: {"version": list(station.updates.delete(options.key))},
        _if_unanswered(options),
    )
    return _report(options, Version(*answer["version"]))


def declare_fresh(options: argparse.Namespace) -> str:
    """Make a running station accept configuration changes without waiting for an up-to-date peer."""
    check_station_directory(options.dir)
    try:
        answer = check_answer(ask(options.dir, {"command": "declare-fresh"}))
    except NotRunning as error:
        raise Error(f"{error}; start it first with: mss-station run {options.dir}") from None
    if options.json:
        return json.dumps({"was_stale": answer["was_stale"]})
    state = "was stale" if answer["was_stale"] else "was not stale"
    return f"the configuration {state}; this station accepts changes without waiting for a peer"


def _if_unanswered(options: argparse.Namespace) -> str:
    return f"the change may or may not have been made; check with mss-station config get {options.dir} {options.key}"


def _report(options: argparse.Namespace, version: Version) -> str:
    """Describe a write: the new value, the value that it replaced, and when it takes effect."""
    key = options.key
    outcome = read_outcome(options.dir, key, version)
    if options.json:
        report = {
            **config_text.describe(outcome.entry),
            "replaced": None if outcome.before is None else config_text.describe(outcome.before),
            "unseen": [config_text.describe(entry) for entry in outcome.unseen],
        }
        return json.dumps(report, indent=1)
    setting = _setting_of(key)
    if outcome.entry.value is not None:
        headline = f"{key} is {config_text.shown(outcome.entry)}"
    elif setting is not None:
        _, _, registry = read_configuration(options.dir)
        headline = f"{key} is reset to {setting.show(registry.default(setting.name))}"
    else:
        is_permission = key.count("/") == 2
        headline = f"{key} is deleted" + (": every host has this permission" if is_permission else "")
    return "\n".join([headline, *outcome.remarks(), AT_ONCE if setting is None else setting.effect])


def _setting_of(key: str) -> Setting | None:
    return SETTINGS.get(key.removeprefix(schema.SETTINGS)) if key.startswith(schema.SETTINGS) else None


def _existing_entries(image: LanImage) -> dict[str, Entry]:
    """Return the entries without tombstones."""
    return {key: entry for key, entry in image.entries.items() if entry.value is not None}
