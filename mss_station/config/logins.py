"""Logins that expire: which hosts need a pass, and the signing and checking of passes (docs/internals/host-link.md)."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config.host_lists import covering_item
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.schema import ENDED, StationRecord
from roamcast.mss_station.config.settings import LOGIN_EXEMPT
from roamcast.mss_station.config.signing import Signer, is_signed
from roamcast.mss_station.config.topic_schema import EVERYBODY
from roamcast.mss_station.errors import SchemaError
from roamcast.mss_station.system.clock import utc_text
from roamcast.transport.identity.passes import HEAD, terms_of
from roamcast.transport.limits import PASS_BYTES

DOMAIN: Final = b"roamcast pass 1\0"


class PassIssuer:
    """The issuer of passes at the station with the slot `slot`. `wall` returns the UTC time in microseconds."""

    def __init__(self, slot: int, registry: ConfigRegistry, signer: Signer, wall: Callable[[], int]) -> None:
        self._slot = slot
        self._registry = registry
        self._signer = signer
        self._wall = wall

    def issue(self, name: str, key: str, until: int | None, joins: Iterable[str] = ()) -> str:
        """Return a pass in hexadecimal for the host key `key`, or no text if `until` is None. Raises as `check`."""
        now = self._wall()
        self.check(name, until, joins)
        if until is None:
            return ""
        head = HEAD.pack(self._slot, now // SECOND, until)
        return (head + self._signer.sign_bytes(_signed(head, self._signer.group, key))).hex()

    def check(self, name: str, until: int | None, joins: Iterable[str]) -> None:
        """Raise SchemaError if the stations would not enforce the end `until`, or if the host could not attach.

        `until` is in Unix seconds, and `joins` are the host groups that the host is about to join.
        """
        groups = self._registry.topic_registry.host_groups.groups_of(name).union(joins)
        item = covering_item(self._registry.host_lists[LOGIN_EXEMPT], name, groups)
        if until is None:
            if item is None:
                raise SchemaError(
                    f"host {name!r} needs valid_until, because settings/{LOGIN_EXEMPT} does not cover it; give the end "
                    "of its login (`hosts enrol --valid-until`), or put it into a host group that the setting lists"
                )
        elif item is not None:
            remedy = "set it to the hosts that have no login, such as '@backend @trusted'"
            raise SchemaError(
                f"valid_until would not be enforced for host {name!r}, because settings/{LOGIN_EXEMPT} has {item}; "
                f"{remedy if item == EVERYBODY else 'leave out valid_until, or use a host that is not exempt'}"
            )
        elif until * SECOND <= (now := self._wall()):
            raise SchemaError(f"valid_until has passed: it is {utc_text(now)} UTC at this station; give a later time")


def is_genuine(login: bytes, group: str, key: str, members: Iterable[StationRecord]) -> bool:
    """Return whether a current key of a current station has signed this pass for the host key `key`."""
    if len(login) != PASS_BYTES:
        return False
    slot = terms_of(login).slot
    signers = [station for station in members if station.slot == slot and station.state not in ENDED]
    # A record keeps its former signing keys, but lists two CURVE keys only during a rotation.
    current = [bytes.fromhex(public) for station in signers for public in station.signing[: len(station.keys)]]
    return is_signed(_signed(login[: HEAD.size], group, key), login[HEAD.size :], current)


def _signed(head: bytes, group: str, key: str) -> bytes:
    return DOMAIN + head + key.encode() + group.encode()
