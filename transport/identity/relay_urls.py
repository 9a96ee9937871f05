"""Validate the URLs of relays, for the group's setting, for credentials and for the agent's argument."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from roamcast.transport.identity.endpoints import BadEndpoint, normalise

RELAYS_MAX: Final = 8
URL_CHARS_MAX: Final = 255
RELAYS_WANTED: Final = (
    f"up to {RELAYS_MAX} URLs such as wss://example.org/roamcast, with ws or wss, and without a user or a query"
)

_URL: Final = re.compile(
    r"(?P<scheme>wss?)://(?P<host>\[[0-9a-f:.]+\]|[\w.-]+)(?P<port>:[0-9]+)?(?P<path>(?:/[\w.~%+=@-]+)*)/*",
    re.IGNORECASE | re.ASCII,
)


def relay_urls(typed: Iterable[object]) -> tuple[str, ...] | None:
    """Return the URLs in their order, without repeats and trailing slashes; None unless they are `RELAYS_WANTED`."""
    urls: dict[str, None] = {}
    for each in typed:
        match = _URL.fullmatch(each.strip()) if isinstance(each, str) and len(each) <= URL_CHARS_MAX else None
        if match is None:
            return None
        try:
            normalise(match["host"] + (match["port"] or ":443"))
        except BadEndpoint:
            return None
        urls[f"{match['scheme'].lower()}://{match['host']}{match['port'] or ''}{match['path']}"] = None
    return tuple(urls) if len(urls) <= RELAYS_MAX else None
