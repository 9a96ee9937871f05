"""Decide by the `Origin` header whether a request may become a WebSocket."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from urllib.parse import urlsplit

from websockets.datastructures import Headers


def is_allowed(headers: Headers, listed: Sequence[str]) -> bool:
    """Return whether a request passes the origins `listed`, which are in lower case. An empty list allows all.

    A browser sends its page's origin, React Native sends that of the URL that it connects to, and other clients
    send none.
    """
    hosts = [host.lower() for host in headers.get_all("Host")]
    origins = [origin.lower() for origin in headers.get_all("Origin")]
    return not listed or all(each in listed or (len(hosts) == 1 and _is_own(each, hosts[0])) for each in origins)


def _is_own(origin: str, host: str) -> bool:
    """Return whether `origin` is that of the requested URL, and no foreign page can have it.

    Another site can point its own name at the relay (DNS rebinding), and then its origin matches `Host` too. That
    fails for an HTTPS page, which needs the relay to show a certificate for that name, and for an origin without DNS.
    """
    scheme, _, authority = origin.partition("://")
    default_port = {"http": ":80", "https": ":443"}.get(scheme)
    if default_port is None or authority.removesuffix(default_port) != host.removesuffix(default_port):
        return False
    try:
        name = urlsplit(origin).hostname or ""
        return scheme == "https" or name == "localhost" or bool(ipaddress.ip_address(name))
    except ValueError:
        return False
