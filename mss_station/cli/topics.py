"""`mss-station topics` and `groups`: manage topics, their permissions, and groups of hosts."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Final

from roamcast.middleware.model.config_records import Version
from roamcast.mss_station.admin.client import apply_change
from roamcast.mss_station.cli.arguments import Commands, add_command, add_group
from roamcast.mss_station.cli.output import format_table
from roamcast.mss_station.config import topic_schema
from roamcast.mss_station.config.settings import AT_ONCE
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.config.text import shown
from roamcast.mss_station.config.topic_schema import PERMISSIONS, RECEIVE, SEND, format_names, split_names
from roamcast.mss_station.config.updates import describe_overridden, read_outcome
from roamcast.mss_station.system.control import ControlError, Json, NotRunning, ask
from roamcast.transport.values import choice_argument

LISTS_EXPLAINED: Final = (
    "A permission list contains host names, groups (@NAME), or '*' for all current and future hosts. Lists only allow; "
    "there are no deny lists. Without a list, every host has the permission. An unknown name takes effect once a host "
    "or group has that name."
)


def add_parsers(commands: Commands) -> None:
    """Add the `topics` and `groups` commands."""
    _add_topic_commands(add_group(commands, "topics", "Manage topics and their permissions."))
    _add_group_commands(add_group(commands, "groups", "Manage groups of hosts for permission lists."))


def _add_topic_commands(commands: Commands) -> None:
    parser = add_command(
        commands, "add", add_topic, "Create a topic.", LISTS_EXPLAINED, example="/var/lib/s1 weather --send @crew,ann"
    )
    parser.add_argument("name", metavar="TOPIC", help="Name of the topic: up to 64 letters, digits, '.', '_' or '-'.")
    for permission in PERMISSIONS:
        parser.add_argument(
            f"--{permission}",
            metavar="LIST",
            help=f"Comma-separated hosts and groups that may {permission}, or '' for none (default '*').",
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
        "The command is refused for a host that has the permission through a group (use `groups drop`), and while "
        f"every host has it (use `topics grant --only` first).\n\n{LISTS_EXPLAINED}",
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
    parser.add_argument("names", metavar="WHO", nargs="+", help="Host names, groups (@NAME), or '*' for every host.")


def _add_group_commands(commands: Commands) -> None:
    for name, summary, details in (
        ("set", "Replace the hosts of a group, or create the group.", "Without hosts, the group is empty."),
        ("add", "Add hosts to a group.", "The group is created if it does not exist."),
        ("drop", "Remove hosts from a group.", "They lose the permissions that they had only through the group."),
    ):
        action = partial(change_group, f"groups {name}")
        parser = add_command(commands, name, action, summary, details, example="/var/lib/s1 crew ann bob")
        parser.add_argument("name", metavar="GROUP", help="Name of the group.")
        parser.add_argument("hosts", metavar="HOST", nargs="*" if name == "set" else "+", help="Names of hosts.")

    parser = add_command(
        commands,
        "delete",
        delete_group,
        "Delete a group.",
        "In permission lists that name it, the group then matches no host.",
        example="/var/lib/s1 crew",
    )
    parser.add_argument("name", metavar="GROUP", help="Name of the group.")

    add_command(commands, "list", list_groups, "List the groups and their hosts.", example="/var/lib/s1")


# ---- reading ----


def list_topics(options: argparse.Namespace) -> str:
    """Return a list of all topics."""
    _, _, registry = read_configuration(options.dir)
    activity = _topic_activity(options.dir)
    topics: list[Json] = []
    for name in registry.topic_registry.names():
        lists = {permission: registry.topic_registry.permitted(name, permission) for permission in PERMISSIONS}
        topics.append({"name": name, **lists, **(activity or {}).get(name, {})})
    if options.json:
        return json.dumps(topics, indent=1)
    headings = ["topic", "may send", "may receive"]
    rows = [[topic["name"], format_names(topic[SEND]), format_names(topic[RECEIVE])] for topic in topics]
    if activity is not None:
        headings += ["retained message (UTC)", "subscribers here"]
        for topic, row in zip(topics, rows, strict=True):
            row += [topic.get("last_value") or "", topic.get("subscribers", "")]
    presence = "on: topics $presence/<host>" if registry.topics().presence else "off (settings/presence)"
    lines = [format_table(headings, rows) or "no topics", "", f"presence is {presence}"]
    if activity is None:
        lines.append("the station is stopped: retained messages and subscribers are not shown")
    return "\n".join(lines)


def _topic_activity(path: Path) -> Json | None:
    """Return the retained message time and subscriber count by topic, or None if the station is stopped."""
    try:
        answer = ask(path, {"command": "topics"})
    except NotRunning:
        return None
    if not answer["ok"]:
        raise ControlError(answer["error"])
    activity: Json = answer["topics"]
    return activity


def list_groups(options: argparse.Namespace) -> str:
    """Return a list of all groups."""
    _, _, registry = read_configuration(options.dir)
    groups = registry.topic_registry.groups()
    if options.json:
        return json.dumps(groups, indent=1)
    rows = [[name, format_names(hosts)] for name, hosts in groups.items()]
    return format_table(["group", "hosts"], rows) or "no groups"


# ---- writing ----


def add_topic(options: argparse.Namespace) -> str:
    """Create a topic."""
    request: Json = {"command": "topics add", "name": options.name}
    for permission in PERMISSIONS:
        text = getattr(options, permission)
        request[permission] = None if text is None else split_names(text)
    return _apply(options, request, f"topic {options.name} is created")


def grant(options: argparse.Namespace) -> str:
    """Grant a permission."""
    return _apply(options, {"command": "topics grant", **_permission_fields(options), "only": options.only})


def revoke(options: argparse.Namespace) -> str:
    """Revoke a permission."""
    return _apply(options, {"command": "topics revoke", **_permission_fields(options)})


def remove(options: argparse.Namespace) -> str:
    """Delete a topic."""
    request = {"command": "topics remove", "name": options.name}
    return _apply(options, request, f"topic {options.name} is deleted: every subscription to it ends")


def change_group(command: str, options: argparse.Namespace) -> str:
    """Set, extend or reduce the hosts of a group, depending on the control request `command`."""
    name = options.name.removeprefix(topic_schema.GROUP_PREFIX)
    return _apply(options, {"command": command, "name": name, "hosts": _split_all(options.hosts)})


def delete_group(options: argparse.Namespace) -> str:
    """Delete a group."""
    name = options.name.removeprefix(topic_schema.GROUP_PREFIX)
    headline = f"group {name} is deleted: in permission lists it matches no host"
    return _apply(options, {"command": "groups delete", "name": name}, headline)


def _permission_fields(options: argparse.Namespace) -> Json:
    return {"name": options.name, "right": options.permission, "who": _split_all(options.names)}


def _split_all(words: Iterable[str]) -> list[str]:
    return [name for word in words for name in split_names(word)]


def _apply(options: argparse.Namespace, request: Json, headline: str = "") -> str:
    """Carry out a request, and describe the entries that it wrote, replaced and overrode.

    Without a `headline`, the description shows the new content of each list that was written.
    """
    family = request["command"].split()[0]
    name = request["name"]
    if_unanswered = f"the change may or may not have been made; check with mss-station {family} list {options.dir}"
    answer = apply_change(options.dir, request, lambda station: station.updates.topics.perform(request), if_unanswered)
    outcomes = {key: read_outcome(options.dir, key, Version(*version)) for key, version in answer["versions"].items()}
    _, _, registry = read_configuration(options.dir)
    unknown = {key: names for key, names in registry.topic_registry.unknown_names().items() if key in outcomes}
    if options.json:
        overridden = {key: list(map(shown, outcome.unseen)) for key, outcome in outcomes.items() if outcome.unseen}
        report = {"name": name, "written": sorted(outcomes), "unseen": overridden, "lacking": unknown}
        return json.dumps(report, indent=1)
    if not outcomes:
        return "nothing to change"
    lines = [headline] if headline else []
    if request["command"] == "topics add":
        for permission in PERMISSIONS:
            label = _label(topic_schema.permission_key(name, permission))
            lines.append(f"{label}: {format_names(registry.topic_registry.permitted(name, permission))}")
    for key, outcome in outcomes.items():
        is_list = family == "groups" or key.count("/") > 1
        if is_list and not headline:
            lines += [f"{_label(key)}: {shown(outcome.entry)}", *outcome.remarks()]
        else:
            lines += map(describe_overridden, outcome.unseen)
    # An unknown name is allowed, but is often a typing error.
    lines += [f"no such host or group yet: {', '.join(unknown[key])}" for key in outcomes if key in unknown]
    return "\n".join([*lines, AT_ONCE])


def _label(key: str) -> str:
    if key.startswith(topic_schema.GROUPS):
        return f"hosts of group {key.removeprefix(topic_schema.GROUPS)}"
    name, permission = topic_schema.split_topic(key)
    return f"may {permission} on {name}"
