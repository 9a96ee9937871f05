"""`mss-station config`: read and write the configuration that the stations of a group replicate."""

from __future__ import annotations

import argparse
import json
import re
import textwrap
from collections.abc import Sequence
from dataclasses import asdict
from typing import Any, Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.admin.configuration import PastWrite
from roamcast.mss_station.admin.entries import Change, ConfigEntry
from roamcast.mss_station.admin.profiles import apply_profile
from roamcast.mss_station.admin.settings import Setting
from roamcast.mss_station.cli.arguments import RUNNING_STATION, Commands, add_command, add_group
from roamcast.mss_station.cli.changes import admin_for_change, describe_overridden, remarks, reports_interrupt, warn
from roamcast.mss_station.cli.output import format_table
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.config import schema
from roamcast.mss_station.config import text as config_text
from roamcast.mss_station.config.profiles import BACKEND, PROFILES
from roamcast.mss_station.config.settings import AT_ONCE, SETTINGS, is_void
from roamcast.mss_station.config.topic_schema import some_names
from roamcast.mss_station.errors import HostsShutOut, NotFound
from roamcast.mss_station.system.control import Json, NotRunning
from roamcast.mss_station.system.markers import quoted
from roamcast.transport.values import choice_argument, seconds_argument

LINE_CHARS: Final = 100
CELL_CHARS: Final = 72
"""Longest value shown in a table. `config get` shows the whole value."""

NEGATIVE: Final = re.compile(r"-\d")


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
    group = add_group(commands, "config", SUMMARIES["config"], parser_class=_Parser)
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
        nargs="+",
        help="For a setting, a duration (30d), a size (256MiB), a number or a word. For a permission or a host group, "
        "comma-separated names. For any other entry, one JSON object.",
    )
    parser.add_argument(
        "--confirm",
        action="store_true",
        help="Change settings/login-exempt or settings/lowest-agent-version even if that shuts out enrolled hosts "
        "until they renew or are upgraded. Without this option, the command lists those hosts and changes nothing.",
    )

    parser = add_command(
        group,
        "delete",
        delete,
        "Delete an entry.",
        "A setting returns to its default, and a permission to settings/topic-default. Host groups, and topics "
        "without permission lists, can also be deleted. In a group that began closed, a setting whose default "
        "gives every host a right cannot be deleted; set it to '*' instead.",
        example=example,
    )
    parser.add_argument("key", metavar="KEY", help=key_help)

    parser = add_command(
        group,
        "apply",
        apply,
        "Give an existing group the settings of a profile.",
        f"First put your backends into the host group {BACKEND}. On an existing topic without lists, only they may "
        "then send, but its receivers stay, so that no waiting message is discarded. The command names these topics "
        "and all that remain open. It is refused while a station is too old for the profile.",
        example="/var/lib/s1 open-signup",
    )
    parser.add_argument(
        "profile",
        type=choice_argument(tuple(PROFILES)),
        choices=tuple(PROFILES),
        help=" ".join(each.about for each in PROFILES.values()),
    )
    parser.add_argument("--dry-run", action="store_true", help="Show the changes without making them.")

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

    parser = add_command(
        group,
        "sync",
        sync,
        "Wait until the other stations have every change that was made at this one.",
        "If some have not confirmed in time, the command names them and exits with 3. They still get the changes "
        "once they are linked.",
        example="/var/lib/s1 --timeout 30",
        directory=RUNNING_STATION,
    )
    parser.add_argument(
        "stations", metavar="ID", nargs="*", help="Stations to wait for (default: all, including those that are down)."
    )
    parser.add_argument(
        "--timeout", type=seconds_argument, default=10.0, metavar="SECONDS", help="Time to wait (default 10)."
    )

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
    """Return the value of one entry, or the default of a setting that has no entry in force."""
    admin, key = Admin(options.dir), options.key
    try:
        entry = admin.config.get(key)
    except NotFound:
        if (setting := _setting_of(admin, key)) is None:
            raise
        return _format_default(options, setting)
    if (setting := _setting_of(admin, key)) is not None and is_void(setting.name, entry.value):
        return _format_default(options, setting)
    if options.json:
        return json.dumps(_entry_json(entry), indent=1)
    overridden = [write.entry for write in reversed(admin.config.history(key)) if write.lost_to == entry.version]
    return "\n".join([entry.text, *map(describe_overridden, overridden)])


def _format_default(options: argparse.Namespace, setting: Setting) -> str:
    default = {"key": options.key, "value": setting.default, "default": True}
    return json.dumps(default) if options.json else f"{setting.default_text} (default)"


def list_entries(options: argparse.Namespace) -> str:
    """Return a list of the entries, of the settings, or of lost+found."""
    admin = Admin(options.dir)
    if options.settings:
        settings = admin.settings.list()
        if options.json:
            return json.dumps(list(map(_setting_json, settings)), indent=1)
        return "\n\n".join(["setting = value, and its description", *map(_setting_paragraph, settings)])
    entries = admin.config.found(options.prefix) if options.found else admin.config.list(options.prefix)
    if options.json:
        return json.dumps(list(map(_entry_json, entries)), indent=1)
    rows = [[entry.key, _shorten(entry.text), entry.by, entry.at] for entry in entries]
    return format_table(["key", "value", "written by", "time (UTC)"], rows) or "no entries"


def _shorten(text: str) -> str:
    return text if len(text) <= CELL_CHARS else f"{text[: CELL_CHARS - 4]} ..."


def _entry_json(entry: ConfigEntry) -> Json:
    return {
        "key": entry.key,
        "value": entry.value,
        "deleted": entry.value is None,
        "by": entry.by,
        "at": entry.at,
        "version": list(entry.version),
    }


def _setting_json(setting: Setting) -> Json:
    return {
        "name": setting.name,
        "value": setting.value if setting.is_set else None,
        "default": setting.default,
        "kind": setting.kind,
        "wanted": setting.wanted,
        "about": setting.about,
        "effect": setting.effect,
    }


def _setting_paragraph(setting: Setting) -> str:
    default = f"(default: {setting.default_text})" if setting.is_set else "(default)"
    lines = textwrap.wrap(f"{setting.name} = {setting.text} {default}", LINE_CHARS, subsequent_indent=8 * " ")
    for text in (setting.about, f"Must be {setting.wanted}."):
        lines += textwrap.wrap(
            text, LINE_CHARS, initial_indent=4 * " ", subsequent_indent=4 * " ", break_on_hyphens=False
        )
    return "\n".join(lines)


def history(options: argparse.Namespace) -> str:
    """Return the writes of one key that this station has recorded, newest first."""
    writes = Admin(options.dir).config.history(options.key)
    if not writes:
        raise NotFound(f"this station has recorded no write of {options.key!r}")
    if options.json:
        return json.dumps(list(map(_write_json, writes)), indent=1)
    rows = [[write.entry.at, write.entry.text, write.entry.by, _write_state(write)] for write in writes]
    return format_table(["time (UTC)", "value", "written by", "state"], rows)


def _write_json(write: PastWrite) -> Json:
    return {
        **_entry_json(write.entry),
        "state": "holds" if write.is_current else "lost" if write.lost_to else "replaced",
        "lost_to": list(write.lost_to) if write.lost_to else None,
        "known_here": write.known_at,
    }


def _write_state(write: PastWrite) -> str:
    if write.lost_to is not None:
        return f"lost to the concurrent write of {write.lost_to.node} at {config_text.time_of(write.lost_to)}"
    return "current" if write.is_current else "replaced"


# ---- writing ----


@reports_interrupt
def put(options: argparse.Namespace) -> str:
    """Write an entry."""
    admin = admin_for_change(options.dir)
    try:
        return _report(admin, options, admin.config.set(options.key, " ".join(options.value), confirm=options.confirm))
    except HostsShutOut as error:  # its message names only the first hosts
        print(json.dumps({"shut_out": error.names}) if options.json else "\n".join(error.names), flush=True)
        raise


@reports_interrupt
def delete(options: argparse.Namespace) -> str:
    """Delete an entry."""
    admin = admin_for_change(options.dir)
    return _report(admin, options, admin.config.delete(options.key))


@reports_interrupt
def apply(options: argparse.Namespace) -> str:
    """Apply a profile, and return the settings that it has changed."""
    result = apply_profile(admin_for_change(options.dir).path, PROFILES[options.profile], dry_run=options.dry_run)
    warn(result.warnings)
    if options.json:
        return json.dumps({"profile": options.profile, "dry_run": options.dry_run, **asdict(result)}, indent=1)
    table = format_table(
        ["setting", "from", "to"], [[each.name, _shorten(each.present), each.wanted] for each in result.changed]
    )
    outcome = "nothing was changed (--dry-run)" if options.dry_run else f"the group has the profile {options.profile}"
    return "\n".join([table or "no setting differs", f"backends: {some_names(result.backends) or 'none'}", outcome])


@reports_interrupt
def sync(options: argparse.Namespace) -> str:
    """Wait for the other stations to confirm this station's changes."""
    Admin(options.dir).sync(options.timeout, stations=options.stations or None)
    if options.json:
        return json.dumps({"confirmed": True})
    return f"every change made at this station has reached {', '.join(options.stations) or 'all stations'}"


def declare_fresh(options: argparse.Namespace) -> str:
    """Make a running station accept configuration changes without waiting for an up-to-date peer."""
    from roamcast.mss_station.system.launch import await_launch  # the other commands here do not need it

    await_launch(options.dir)
    try:
        was_stale = Admin(options.dir).config.declare_fresh()
    except NotRunning as error:
        raise Error(f"{error}; start it first with: mss-station run {quoted(options.dir)}") from None
    if options.json:
        return json.dumps({"was_stale": was_stale})
    state = "was stale" if was_stale else "was not stale"
    return f"the configuration {state}; this station accepts changes without waiting for a peer"


def _report(admin: Admin, options: argparse.Namespace, change: Change) -> str:
    """Describe a write: the new value, the value that it replaced, and when it takes effect."""
    key = options.key
    warn(change.warnings)
    if key.startswith(schema.SETTINGS) and key in change.unknown:
        names = some_names(change.unknown[key])
        warn([f"no such host or group yet: {names} (names are case-sensitive; '*' means all hosts)"])
    (write,) = change.writes
    if options.json:
        report = {
            **_entry_json(write.entry),
            "replaced": None if write.replaced is None else _entry_json(write.replaced),
            "unseen": list(map(_entry_json, write.overridden)),
            "single_copy": change.single_copy,
        }
        return json.dumps(report, indent=1)
    setting = _setting_of(admin, key)
    if write.entry.value is not None:
        headline = f"{key} is {write.entry.text}"
    elif setting is not None:
        headline = f"{key} is reset to {setting.default_text}"
    elif key.count("/") == 2:
        default = admin.settings.get("topic-default").text
        effect = "every host has this permission" if default == "*" else f"settings/topic-default applies ({default})"
        headline = f"{key} is deleted: {effect}"
    else:
        headline = f"{key} is deleted"
    return "\n".join([headline, *remarks(write), AT_ONCE if setting is None else setting.effect])


def _setting_of(admin: Admin, key: str) -> Setting | None:
    name = key.removeprefix(schema.SETTINGS)
    return admin.settings.get(name) if key.startswith(schema.SETTINGS) and name in SETTINGS else None
