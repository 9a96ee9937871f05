"""Keys and values of topics and host groups in the replicated configuration. Each value is one small CBOR map.

    topics/<t>                    number; lists: the permissions that have a list
    topics/<t>/send, /receive     who: host names, '@' and a group name, or '*' for every host
    groups/<g>                    who: host names

Topic names contain no '/', so the text after a second slash is a permission. Every host has a permission that has no
list, unless the topic's `lists` names it. The entries of one change are replicated separately, so the list has then
either not arrived yet or been deleted ahead of the topic, and no host has the permission.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from roamcast.middleware.model.config_records import Entry
from roamcast.mss_station.config.schema import read_map
from roamcast.mss_station.errors import SchemaError
from roamcast.transport.identity.toml_files import NAME, NAME_WANTED
from roamcast.transport.limits import LAN_VALUE_BYTES_MAX, UINT32_MAX
from roamcast.transport.wire.config_value import encode_map

TOPICS: Final = "topics/"
GROUPS: Final = "groups/"
SEND: Final = "send"
RECEIVE: Final = "receive"
PERMISSIONS: Final = (SEND, RECEIVE)
EVERYBODY: Final = "*"
GROUP_PREFIX: Final = "@"
LIST_BYTES_MAX: Final = LAN_VALUE_BYTES_MAX - 64
"""Size limit of a list, counting 2 bytes of encoding overhead per name."""


@dataclass(frozen=True, slots=True)
class TopicRecord:
    """The value of `topics/<t>`."""

    name: str
    number: int
    """Chosen at random when the topic is created. A later topic of the same name gets a different number."""
    lists: tuple[str, ...] = ()
    """The permissions that are restricted to a list."""


# ---- keys ----


def topic_key(name: str) -> str:
    """Return the key of a topic."""
    return TOPICS + name


def permission_key(name: str, permission: str) -> str:
    """Return the key of a topic's permission list."""
    return f"{TOPICS}{name}/{permission}"


def group_key(name: str) -> str:
    """Return the key of a host group."""
    return GROUPS + name


def split_topic(key: str) -> tuple[str, str]:
    """Split a key under `topics/` into topic and permission, which is "" for the topic itself.

    Raises:
        SchemaError: The topic name or the permission is invalid.
    """
    name, slash, permission = key.removeprefix(TOPICS).partition("/")
    check_topic(name)
    if slash and permission not in PERMISSIONS:
        raise SchemaError(f"{key!r} must be {TOPICS}<topic>, {TOPICS}<topic>/{SEND} or {TOPICS}<topic>/{RECEIVE}")
    return name, permission


def topic_of(key: str) -> str:
    """Return the topic name in the key of a permission list."""
    return key.removeprefix(TOPICS).partition("/")[0]


def check_topic(name: str) -> None:
    """Raise SchemaError unless `name` is a valid topic name."""
    if not NAME.fullmatch(name):
        raise SchemaError(f"{name!r} is not a valid topic name: it must be {NAME_WANTED}")


def check_group(name: str) -> None:
    """Raise SchemaError unless `name` is a valid group name."""
    if not NAME.fullmatch(name):
        raise SchemaError(f"{name!r} is not a valid group name: it must be {NAME_WANTED}, without the '@'")


# ---- values ----


def read_topic(key: str, value: bytes) -> TopicRecord:
    """Decode a topic record. Raises SchemaError."""
    name, _ = split_topic(key)
    values = read_map(key, value)
    number = values.get("number")
    lists = values.get("lists", [])
    if type(number) is not int or not 1 <= number <= UINT32_MAX:
        raise SchemaError(f"{key}: number must be an integer from 1 to {UINT32_MAX}")
    if not isinstance(lists, list) or any(permission not in PERMISSIONS for permission in lists):
        raise SchemaError(f"{key}: lists may only contain {', '.join(PERMISSIONS)}")
    return TopicRecord(name, number, tuple(permission for permission in PERMISSIONS if permission in lists))


def topic_value(record: TopicRecord, before: bytes | None = None) -> bytes:
    """Encode a topic record, preserving the unknown fields of its previous value `before`."""
    kept = {} if before is None else read_map(topic_key(record.name), before)
    return encode_map(kept | {"number": record.number, "lists": list(record.lists)})


def read_names(key: str, value: bytes) -> tuple[str, ...]:
    """Decode a permission list or a group into sorted names. Raises SchemaError."""
    if key.startswith(TOPICS):
        split_topic(key)
    else:
        check_group(key.removeprefix(GROUPS))
    members = read_map(key, value).get("who")
    if not isinstance(members, list) or not all(isinstance(name, str) for name in members):
        raise SchemaError(f"{key}: who must be a list of names")
    return check_names(key, members)


def check_names(key: str, members: Iterable[str]) -> tuple[str, ...]:
    """Validate names for the list `key`, and return them sorted and without duplicates. Raises SchemaError."""
    names = set(members)
    for name in names:
        host = name.removeprefix(GROUP_PREFIX) if key.startswith(TOPICS) else name
        if not NAME.fullmatch(host) and not (name == EVERYBODY and key.startswith(TOPICS)):
            wanted = f"a host name, {GROUP_PREFIX}GROUP or {EVERYBODY!r}" if key.startswith(TOPICS) else "a host name"
            raise SchemaError(f"{key}: {name!r} is not {wanted}")
    size = sum(len(name) + 2 for name in names)
    if size > LIST_BYTES_MAX:
        raise SchemaError(f"{key}: {len(names)} names are too many for one list ({size} of {LIST_BYTES_MAX} bytes)")
    return (EVERYBODY,) if EVERYBODY in names else tuple(sorted(names))


def names_value(members: Iterable[str]) -> bytes:
    """Encode a permission list or a group."""
    return encode_map({"who": list(members)})


def split_names(text: str) -> list[str]:
    """Split text at commas and spaces."""
    return text.replace(",", " ").split()


def format_names(members: Iterable[str] | None) -> str:
    """Format a list of names. None, which means that there is no list, is shown as '*'."""
    return EVERYBODY if members is None else ", ".join(members) or "nobody"


def value_in(entry: Entry | None) -> bytes | None:
    """Return the value of an entry, or None if it is absent or deleted."""
    return None if entry is None else entry.value
