"""The settings whose values are lists of hosts and groups, and the rights of senders that follow from them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Final

from roamcast.middleware.model.senders import Hosts, Senders
from roamcast.mss_station.errors import SchemaError
from roamcast.transport.identity.toml_files import NAME
from roamcast.transport.limits import LAN_VALUE_BYTES_MAX
from roamcast.transport.values import read_choice, tidy

NOBODY: Final = "nobody"
HOSTS_WANTED: Final = f"host names and @groups, or * for every host, or {NOBODY}"
TEXT_BYTES_MAX: Final = LAN_VALUE_BYTES_MAX - 64


def read_hosts(setting: str, text: str) -> tuple[str, ...]:
    """Return the sorted names in the value of a setting: ("*",) for every host, () for nobody. Raises SchemaError."""
    names = set(tidy(text).replace(",", " ").split())
    if read_choice(text, (NOBODY, "none")):
        return ()
    if not names:  # an unset shell variable must not shut every host out
        raise SchemaError(f"{setting} must be {HOSTS_WANTED}, not empty")
    for name in sorted(names - {"*"}):
        if not NAME.fullmatch(name.removeprefix("@")):
            raise SchemaError(f"{setting} must be {HOSTS_WANTED}, not {name!r}")
    if len(" ".join(names)) > TEXT_BYTES_MAX:
        raise SchemaError(f"{setting}: {len(names)} names are too many for a setting; put the hosts into a group")
    return ("*",) if "*" in names else tuple(sorted(names))


def covering_item(listed: Collection[str], name: str, groups: Iterable[str]) -> str | None:
    """Return the item of a setting that stands for the host `name` in these host groups, or None."""
    return next((item for item in ("*", name, *(f"@{group}" for group in sorted(groups))) if item in listed), None)


def senders_of(host_set: Callable[[str], Hosts]) -> Senders:
    """Return the rights of senders. `host_set` returns the hosts that a setting lists, given its name."""
    return Senders(
        broadcast=host_set("may-broadcast"),
        direct=host_set("may-send-direct"),
        open_recipients=host_set("open-recipients"),
        exempt=host_set("quota-exempt"),
    )
