"""Checks that one user cannot harm the others: permissions and quotas."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from roamcast.mss_station.config.profiles import AUTO_TRUST, BACKEND, OPEN_SIGNUP, RIGHTS, STANDARD, Profile
from roamcast.mss_station.config.topic_schema import GROUP_PREFIX, RECEIVE, SEND, is_family
from roamcast.mss_station.doctor.findings import Check, Finding, Group
from roamcast.mss_station.setup.tokens import ApiToken

EVERYBODY: Final = "*"
PERMISSIONS: Final = {
    "may-broadcast": "broadcast",
    "may-send-direct": "write to any host",
    "open-recipients": "be written to by any host",
    "may-see-presence": "see who is online while presence is on",
    "topic-default": "use any topic that has no list",
}
QUOTAS: Final = ("sender-rate", "sender-byte-rate", "sender-backlog-max", "retained-bytes-max")
ADVICE: Final = {
    "recipient-backlog-max": (
        Check.RECIPIENT_BACKLOG,
        "A host that never reads can fill the stations' disks with the backend's replies. With the fix, direct "
        "messages to a host with a large backlog are refused, so let your backend expect that.",
    ),
    "forget-after": (
        Check.FORGETTING,
        "Every revoked or erased host takes memory at all stations for ever. With the fix, such hosts are deleted, and "
        "their names can later be enrolled again.",
    ),
}
"""The check and the text for each setting that only a new group gets from the profile."""
NAME_IT: Final = "Set BACKEND to your backend's host name."


def backend_groups(group: Group) -> set[str]:
    """Return the host groups of backends: the profile's, and those that all hosts may write to and no quota limits."""
    trusted = set(group.lists["open-recipients"]) & set(group.lists["quota-exempt"])
    return {BACKEND, *(name.removeprefix(GROUP_PREFIX) for name in trusted if name.startswith(GROUP_PREFIX))}


def check_containment(group: Group, tokens: Iterable[ApiToken]) -> Iterator[Finding]:
    """Yield the findings. A host group that users join through one of `tokens` counts like `*` in a setting."""
    joinable = {name for token in tokens for name in token.groups} - backend_groups(group)
    public = {EVERYBODY, *(GROUP_PREFIX + name for name in joinable)}
    if opened := [name for name in PERMISSIONS if public.intersection(group.lists[name])]:
        rights = "; ".join(f"{PERMISSIONS[name]} ({name})" for name in opened)
        text = f"Every user may {rights}."
        if unset := [name for name in RIGHTS if group.registry.value(name) is None]:
            text += f" No enrol token gets a new host name until these are set, if only to '*': {', '.join(unset)}."
        yield _finding(group, Check.OPEN_PERMISSIONS, text, opened, "open-recipients")
    if group.lists["open-recipients"] == _privileged(group) and _lacks_backend(group):
        text = f"No member of the host group {BACKEND} is enrolled, so users have no backend to write to. {NAME_IT}"
        yield Finding(Check.BACKEND, text, (_add_backend(group),))
    yield from _check_topics(group)
    causes = {name: f"{name} is 0" for name in QUOTAS if not group.values[name]}
    if public.intersection(group.lists["quota-exempt"]):
        causes["quota-exempt"] = "quota-exempt includes every user"
    if causes:
        text = f"One user can overload the stations or fill their disks: {', '.join(causes.values())}."
        yield _finding(group, Check.QUOTAS, text, list(causes), "quota-exempt")
    for name, (check, text) in ADVICE.items():
        if not group.values[name]:
            yield Finding(check, text, (group.set_command(name, OPEN_SIGNUP.for_new_groups[name]),), is_advice=True)


def _check_topics(group: Group) -> Iterator[Finding]:
    topics = group.registry.topic_registry
    for name in topics.names():
        permissions = (RECEIVE,) if is_family(name) else (SEND, RECEIVE)  # in a family, each sends only on its own
        if opened := [each for each in permissions if topics.permitted(name, each) is None]:
            text = f"Every host may {' and '.join(opened)} on the topic {name}. Name the hosts that need it."
            if RECEIVE in opened:
                text += " The other hosts' subscriptions end, and their waiting messages are discarded."
            fix = (group.command("topics grant", name, each, *_privileged(group), "--only") for each in opened)
            yield _sparing_backend(group, Finding(Check.OPEN_TOPIC, text, tuple(fix), name))


def _finding(group: Group, check: Check, text: str, settings: Sequence[str], exception: str | None = None) -> Finding:
    """Return a finding whose fix gives `settings` the profile's values, and keeps what an operator has tuned.

    `exception` is the list that must name the backend first, so that the new restriction does not shut it out.
    """
    if BACKEND not in group.registry.topic_registry.host_groups:
        return _sparing_backend(group, Finding(check, text, (group.command("config apply", OPEN_SIGNUP.name),)))
    first = [exception] if exception is not None and not group.lists[exception] else []
    fix = (group.set_command(name, _profile(group).settings[name]) for name in (*first, *settings))
    return _sparing_backend(group, Finding(check, text, tuple(fix)))


def _sparing_backend(group: Group, finding: Finding) -> Finding:
    """Return `finding` with commands that restrict nothing until the operator has named the backend."""
    if not _lacks_backend(group):
        return finding
    fix = tuple(f"{_add_backend(group)} && {command}" for command in finding.fix)
    return replace(finding, text=f"{finding.text} {NAME_IT}", fix=fix)


def _lacks_backend(group: Group) -> bool:
    """Return whether hosts are enrolled, but none of them is in one of the profile's host groups."""
    registry, groups = group.registry, group.registry.topic_registry.host_groups
    members = (host for name in _profile(group).host_groups for host in groups.members(name))
    return registry.host_count() > 0 and not any(map(registry.named, members))


def _profile(group: Group) -> Profile:
    """Return the profile that the fixes follow. They must not shut out the hosts that commands have trusted."""
    return STANDARD if group.values[AUTO_TRUST] == "on" else OPEN_SIGNUP


def _privileged(group: Group) -> tuple[str, ...]:
    return tuple(GROUP_PREFIX + name for name in _profile(group).host_groups)


def _add_backend(group: Group) -> str:
    return group.command("host-groups add", BACKEND) + ' "${BACKEND:?}"'
