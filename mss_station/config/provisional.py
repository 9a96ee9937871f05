"""Permissions that may exist only in a mixture of old and new entries.

Suppose that an operator removes a host from a group, and then grants a topic to that group. A station that has only the
grant would let the host subscribe. A permission is therefore *provisional* if an entry that it needs belongs to a
partial transfer: the topic, its list or the default list, or the membership. A host that a setting names directly needs
no second entry, so that permission was written as it stands.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from roamcast.middleware.lan_update.completeness import Completeness
from roamcast.middleware.model.rows import PRESENCE, TOPIC_KINDS, Kind, wildcard_of
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import setting_key
from roamcast.mss_station.config.topic_schema import (
    EVERYBODY,
    GROUP_PREFIX,
    RECEIVE,
    SEND,
    group_key,
    member_key,
    permission_key,
    topic_key,
)

IsPartial = Callable[[str], bool]
"""Returns whether the entry of a key belongs to a partial transfer."""


class ProvisionalPermissions:
    """The callback `IsProvisional`, through which the core asks about a permission.

    After a restart, it is unknown which entries were partial. All of them then count as such for a subscription, which
    could disclose messages, and none for sending, which would otherwise stop.
    """

    def __init__(self, registry: ConfigRegistry, completeness: Completeness) -> None:
        self._registry = registry
        self._completeness = completeness

    def __call__(self, kind: Kind, host: int, addressee: int) -> bool:
        """Return whether the permission for an entry that the configuration permits is provisional."""
        is_partial = partial(self._completeness.is_provisional, if_unknown=kind is Kind.SUB)
        by_setting = partial(self._setting_permits, is_partial)
        if kind is Kind.BROADCAST:
            return not by_setting("may-broadcast", host)
        if kind is Kind.MAIL:
            return not (by_setting("may-send-direct", host) or by_setting("open-recipients", addressee))
        if kind is not Kind.SUB and kind not in TOPIC_KINDS:
            return False
        if addressee >= PRESENCE:
            return is_partial(setting_key("presence")) or not by_setting("may-see-presence", host)
        topics, permission = self._registry.topic_registry, RECEIVE if kind is Kind.SUB else SEND
        name = topics.name_of(wildcard_of(addressee) or addressee)
        key = permission_key(name, permission) if topics.has_list(name, permission) else setting_key("topic-default")
        if is_partial(topic_key(name)) or is_partial(key):  # the list may be meant for another topic of this name
            return True
        return not self._list_permits(is_partial, key, topics.permitted(name, permission) or (EVERYBODY,), host)

    def _setting_permits(self, is_partial: IsPartial, setting: str, host: int) -> bool:
        return self._list_permits(is_partial, setting_key(setting), self._registry.host_lists[setting], host)

    def _list_permits(self, is_partial: IsPartial, key: str, names: Sequence[str], host: int) -> bool:
        record = self._registry.numbered(host)
        if record is None or EVERYBODY in names or record.name in names:
            return True
        groups = self._registry.topic_registry.host_groups.groups_of(record.name)
        return not is_partial(key) and any(
            GROUP_PREFIX + group in names
            and not any(map(is_partial, (group_key(group), member_key(group, record.name))))
            for group in groups
        )
