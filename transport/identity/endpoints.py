"""Validate and normalise the addresses of stations.

The normal form is ``tcp://HOST:PORT``. HOST is an IPv4 address, an IPv6 address in brackets, or a DNS name. Everything
that is typed goes through `normalise`. Stored addresses may predate these rules and are never refused for breaking
them, so they must be escaped before they are shown.
"""

from __future__ import annotations

import ipaddress
import re
from typing import Final

from roamcast.transport.limits import ENDPOINT_BYTES_MAX, PORT_MAX
from roamcast.transport.plain_text import printable

HOST_CHARS_MAX: Final = 240
REACHED_WANTED: Final = (
    "an address at which others reach this station, not a wildcard; set the addresses to listen on with bind-hosts and "
    "bind-stations (options of init and join, and keys of station.toml)"
)
FORM_WANTED: Final = f"of the form tcp://ADDRESS:PORT, PORT from 1 to {PORT_MAX}"
"""A constant named `_WANTED` completes the sentence "It must be ..." in an error message."""
ZERO: Final = re.compile(r"0(?:x0|0)*(?:\.0(?:x0|0)*){0,3}", re.IGNORECASE)
"""Every spelling of 0.0.0.0 that resolvers accept."""

_TYPED: Final = re.compile(r"(?:tcp://)?(?P<host>[^/]+):(?P<port>[0-9]{1,5})/*", re.IGNORECASE)
_LABEL: Final = re.compile(r"(?!-)[A-Za-z0-9_-]{1,63}(?<!-)")
"""A DNS label. Underscores are allowed, because container names use them."""
_NUMBER: Final = re.compile(r"[0-9]+|0x[0-9a-f]*", re.IGNORECASE)
_ZONE: Final = re.compile(r"[A-Za-z0-9_.-]{1,15}")


class BadEndpoint(ValueError):
    """A malformed address. The text completes the sentence "It must be ..."."""


def normalise(typed: str, *, bind: bool = False) -> str:
    """Return the normal form of an address. The scheme is optional; outer spaces and a trailing slash are dropped.

    Args:
        bind: the address is one to listen on, so it may be a wildcard or the name of a network interface.

    Raises:
        BadEndpoint: it is malformed.
    """
    match = _TYPED.fullmatch(typed.strip())
    if match is None or not 1 <= int(match["port"]) <= PORT_MAX:
        raise BadEndpoint(FORM_WANTED)
    host = match["host"]
    endpoint = f"tcp://{host}:{int(match['port'])}"
    if is_wildcard(endpoint) and not bind:
        raise BadEndpoint(REACHED_WANTED)
    if ":" in host or host.startswith("["):
        if not _is_ipv6(host):
            raise BadEndpoint(f"{FORM_WANTED}; write an IPv6 address in brackets, as in tcp://[2001:db8::1]:7001")
    elif not (host == "*" or _is_ipv4(host) or _is_name(host)):
        hint = "" if host.isascii() else " in its ASCII form (xn--...)"
        raise BadEndpoint(f"{FORM_WANTED}, where ADDRESS is an IP address or a DNS name{hint}")
    if _is_ipv4(host) or _is_ipv6(host):
        address = ipaddress.ip_address(host.strip("[]"))
        if address.is_multicast:
            raise BadEndpoint("the address of one machine, not a multicast address")
        if address.version == 6 and address.is_link_local and "%" not in host:
            raise BadEndpoint("written with its network interface if it is link-local, as in tcp://[fe80::1%eth0]:7001")
    return endpoint


def advertised(stored: str) -> str:
    """Return a stored address in a form that is safe to send to hosts: a malformed one must not break their decoder."""
    return printable(stored).encode()[:ENDPOINT_BYTES_MAX].decode(errors="ignore")


def host_of(endpoint: str) -> str:
    """Return the HOST of ``tcp://HOST:PORT``, without brackets."""
    return endpoint.removeprefix("tcp://").rpartition(":")[0].removeprefix("[").removesuffix("]")


def at_port(endpoint: str, port: int | None) -> str:
    """Return the endpoint with another port. None stands for any free port, to be bound."""
    return f"{endpoint.rpartition(':')[0]}:{'*' if port is None else port}"


def is_wildcard(endpoint: str) -> bool:
    """Return whether an endpoint can be bound but not connected to: `*`, 0.0.0.0 or [::]."""
    host = host_of(endpoint)
    if host == "*" or ZERO.fullmatch(host):
        return True
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return False
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return (mapped or address).is_unspecified


def _is_ipv4(host: str) -> bool:
    try:
        ipaddress.IPv4Address(host)
    except ValueError:
        return False
    return True


def _is_ipv6(host: str) -> bool:
    if not (host.startswith("[") and host.endswith("]")):
        return False
    try:
        zone = ipaddress.IPv6Address(host[1:-1]).scope_id
    except ValueError:
        return False
    return zone is None or _ZONE.fullmatch(zone) is not None


def _is_name(host: str) -> bool:
    """Return whether `host` is a DNS name. If its last label is a number, it is a mistyped IPv4 address."""
    labels = host.removesuffix(".").split(".")
    return len(host) <= HOST_CHARS_MAX and all(map(_LABEL.fullmatch, labels)) and not _NUMBER.fullmatch(labels[-1])
