"""`mss-station topics` and `host-groups`: manage topics, their permissions, and groups of hosts."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Final

from roamcast.middleware.model.topics import WILDCARD
from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.admin.entries import Change
from roamcast.mss_station.admin.groups import unknown_names
from roamcast.mss_station.cli.arguments import Commands, add_command, add_group
from roamcast.mss_station.cli.changes import admin_for_change, describe_overridden, remarks, reports_interrupt, warn
from roamcast.mss_station.cli.hosts import names_in_file
from roamcast.mss_station.cli.output import format_table
from roamcast.mss_station.cli.overview import SUMMARIES
from roamcast.mss_station.config import topic_schema
from roamcast.mss_station.config.settings import AT_ONCE
from roamcast.mss_station.config.topic_schema import PERMISSIONS, format_names, some_names, split_names
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.system.control import Json
from roamcast.transport.values import choice_argument

LISTS_EXPLAINED: Final = (
    "A permission list contains host names, host groups (@NAME), or '*' for all current and future hosts. "
    "Lists only allow; there are no deny lists. Without a list, settings/topic-default applies, which in a new "
    "group allows only backends and trusted hosts. An unknown name takes effect once a host or group has that name."
)


def add_parsers(commands: Commands) -> None:
    """Add the `topics` and `host-groups` commands."""
    _add_topic_commands(add_group(commands, "topics", SUMMARIES["topics"]))
    _add_group_commands(add_group(commands, "host-groups", SUMMARIES["host-groups"]))


def _add_topic_commands(commands: Commands) -> None:
    parser = add_command(
        commands,
        "add",
        add_topic,
        "Create a topic, or a family with one topic for each host.",
        "The name 'pos.<host>', quoted for the shell, creates a family: a topic pos.NAME for every current and future "
        "host, on which only that host can send. Hosts subscribe to one of them, or to all with 'pos.*'. The other "
        f"commands take the family under the same name.\n\n{LISTS_EXPLAINED}",
        example="/var/lib/s1 weather --send @crew,ann",
    )
    parser.add_argument(
        "name",
        metavar="TOPIC",
        help="Name of the topic: up to 64 letters, digits, '.', '_' or '-'. For a family, up to 31 and then '.<host>'.",
    )
    for permission in PERMISSIONS:
        parser.add_argument(
            f"--{permission}",
            metavar="LIST",
            help=f"Comma-separated hosts and host groups that may {permission}, or '' for none (default: "
            "settings/topic-default).",
        )

    add_command(
        commands,
        "list",
        list_topics,
        "List the topics and their permissions.",
        "At a running station the list also shows retained messages and local subscribers.",
        example="/var/lib/s1",
    )

    parser = add_command(
        commands,
        "grant",
        grant,
        "Grant a permission on a topic.",
        "While every host has the permission, a grant would change nothing and is refused; use --only to restrict the "
        f"topic. Granting '*' opens it to every host again.\n\n{LISTS_EXPLAINED}",
        example="/var/lib/s1 weather receive ann @crew",
    )
    _add_permission_arguments(parser)
    parser.add_argument("--only", action="store_true", help="Replace the list instead of extending it.")

    parser = add_command(
        commands,
        "revoke",
        revoke,
        "Revoke a permission on a topic.",
        "Affected subscriptions end at each station when it receives the change. Delivered messages are not recalled. "
        "Revoking '*' empties the list.\n\n"
        "The command is refused for a host that has the permission through a host group (use `host-groups drop`), and "
        f"while every host has it (use `topics grant --only` first).\n\n{LISTS_EXPLAINED}",
        example="/var/lib/s1 weather receive ann @crew",
    )
    _add_permission_arguments(parser)

    parser = add_command(
        commands,
        "remove",
        remove,
        "Delete a topic with its permissions and its retained message.",
        "All subscriptions end. A topic that is later created under the same name is a new topic.",
        example="/var/lib/s1 weather",
    )
    parser.add_argument("name", metavar="TOPIC", help="Name of the topic.")


def _add_permission_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="TOPIC", help="Name of the topic.")
    parser.add_argument(
        "permission", type=choice_argument(PERMISSIONS), choices=PERMISSIONS, help="Permission to change."
    )
    parser.add_argument("names", metavar="WHO", nargs="+", help="Hosts, host groups (@NAME), or '*' for every host.")


def _add_group_commands(commands: Commands) -> None:
    for name, summary, details in (
        ("set", "Replace the hosts of a host group, or create it.", "Without hosts, the host group is empty."),
        ("add", "Add hosts to a host group.", "The host group is created if it does not exist."),
        ("drop", "Remove hosts from a host group.", "They lose the permissions that only it gave them."),
    ):
        parser = add_command(commands, name, change_group, summary, details, example="/var/lib/s1 crew ann bob")
        parser.add_argument("name", metavar="GROUP", help="Name of the host group.")
        parser.add_argument("hosts", metavar="HOST", nargs="*", help="Names of hosts.")
        parser.add_argument(
            "--file", type=Path, metavar="FILE", help="Further hosts, listed as for `hosts enrol-many`."
        )
        parser.set_defaults(verb=name)

    parser = add_command(
        commands,
        "delete",
        delete_group,
        "Delete a host group.",
        "In permission lists that name it, the host group then matches no host.",
        example="/var/lib/s1 crew",
    )
    parser.add_argument("name", metavar="GROUP", help="Name of the host group.")

    add_command(commands, "list", list_groups, "List the host groups and their hosts.", example="/var/lib/s1")


# ---- reading ----


def list_topics(options: argparse.Namespace) -> str:
    """Return a list of all topics."""
    admin = Admin(options.dir)
    activity = admin.topics.activity()
    topics: list[Json] = []
    for topic in admin.topics.list():
        topics.append({"name": topic.name, "send": topic.send, "receive": topic.receive})
        if (use := (activity or {}).get(topic.name)) is not None:
            topics[-1] |= {"last_value": use.retained_at, "subscribers": use.subscribers}
    if options.json:
        return json.dumps(topics, indent=1)
    headings = ["topic", "may send", "may receive"]
    rows = [[topic["name"], format_names(topic["send"]), format_names(topic["receive"])] for topic in topics]
    if activity is not None:
        headings += ["retained message (UTC)", "subscribers here"]
        for shown, row in zip(topics, rows, strict=True):
            row += [shown.get("last_value") or "", shown.get("subscribers", "")]
    has_presence = admin.settings.get("presence").value == "on"
    presence = "on: topics $presence/<host>" if has_presence else "off (settings/presence)"
    lines = [format_table(headings, rows) or "no topics", "", f"presence is {presence}"]
    if activity is None:
        lines.append("the station is stopped: retained messages and subscribers are not shown")
    return "\n".join(lines)


def list_groups(options: argparse.Namespace) -> str:
    """Return a list of all groups."""
    groups = Admin(options.dir).groups.list()
    if options.json:
        return json.dumps({group.name: group.hosts for group in groups}, indent=1)
    return format_table(["group", "hosts"], [[group.name, some_names(group.hosts)] for group in groups]) or "no groups"


# ---- writing ----


@reports_interrupt
def add_topic(options: argparse.Namespace) -> str:
    """Create a topic."""
    topics, name = admin_for_change(options.dir).topics, options.name
    send, receive = (None if text is None else split_names(text) for text in (options.send, options.receive))
    change = topics.add(name, send=send, receive=receive)
    topic = topics.get(name)
    lists = [f"may send on {name}: {format_names(topic.send)}", f"may receive on {name}: {format_names(topic.receive)}"]
    created = f"topic {name} is created"
    if topic_schema.is_family(name):
        own, wildcard = (topic_schema.member_name(name, host) for host in ("NAME", WILDCARD))
        created = f"topic family {name} is created: only the host NAME sends on {own}, and {wildcard} subscribes to all"
    return _report(options, change, [created, *lists, *_overridden(change)])


@reports_interrupt
def grant(options: argparse.Namespace) -> str:
    """Grant a permission."""
    topics = admin_for_change(options.dir).topics
    change = topics.grant(options.name, options.permission, _split_all(options.names), only=options.only)
    return _report(options, change, _permission_lines(change))


@reports_interrupt
def revoke(options: argparse.Namespace) -> str:
    """Revoke a permission."""
    change = admin_for_change(options.dir).topics.revoke(options.name, options.permission, _split_all(options.names))
    return _report(options, change, _permission_lines(change))


@reports_interrupt
def remove(options: argparse.Namespace) -> str:
    """Delete a topic."""
    change = admin_for_change(options.dir).topics.remove(options.name)
    headline = f"topic {options.name} is deleted: every subscription to it ends"
    return _report(options, change, [headline, *_overridden(change)])


@reports_interrupt
def change_group(options: argparse.Namespace) -> str:
    """Set, extend or reduce the hosts of a group."""
    groups = admin_for_change(options.dir).groups
    hosts = _split_all(options.hosts) + ([] if options.file is None else names_in_file(options.file))
    if not options.hosts and not hosts and options.verb != "set":
        raise UsageError("name at least one host, or use --file")
    change = {"set": groups.set, "add": groups.add, "drop": groups.drop}[options.verb](options.name, hosts)
    group = groups.get(options.name)
    if change.keys and (unknown := unknown_names(options.dir, group.hosts)):
        change = replace(change, unknown={topic_schema.group_key(group.name): unknown})
    replaced = [line for write in change.writes for line in remarks(write)]
    return _report(options, change, [f"hosts of group {group.name}: {some_names(group.hosts)}", *replaced])


@reports_interrupt
def delete_group(options: argparse.Namespace) -> str:
    """Delete a host group."""
    change = admin_for_change(options.dir).groups.delete(options.name)
    name = options.name.removeprefix(topic_schema.GROUP_PREFIX)
    headline = f"group {name} is deleted: in permission lists it matches no host"
    return _report(options, change, [headline, *_overridden(change)])


def _split_all(words: Iterable[str]) -> list[str]:
    return [name for word in words for name in split_names(word)]


def _overridden(change: Change) -> list[str]:
    return [describe_overridden(entry) for write in change.writes for entry in write.overridden]


def _permission_lines(change: Change) -> list[str]:
    lines = []
    for write in change.writes:
        name, permission = topic_schema.split_topic(write.entry.key)
        if permission:
            lines += [f"may {permission} on {name}: {write.entry.text}", *remarks(write)]
        else:
            lines += map(describe_overridden, write.overridden)
    return lines


def _report(options: argparse.Namespace, change: Change, lines: Iterable[str]) -> str:
    """Return the output for a change: JSON, or `lines` followed by the names that match nothing."""
    warn(change.warnings)
    if options.json:
        unseen = {write.entry.key: [entry.text for entry in write.overridden] for write in change.writes}
        report = {
            "name": options.name.removeprefix(topic_schema.GROUP_PREFIX),
            "written": sorted(change.keys),
            "unseen": {key: texts for key, texts in unseen.items() if texts},
            "lacking": change.unknown,
            "single_copy": change.single_copy,
        }
        return json.dumps(report, indent=1)
    if not change.keys:
        return "nothing to change"
    unknown = [f"no such host or group yet: {some_names(names)}" for names in change.unknown.values()]
    return "\n".join([*lines, *unknown, AT_ONCE])
