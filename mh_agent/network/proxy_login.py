"""Make older versions of `websockets` decode the user name and the password in a proxy's URL.

Those versions send both still percent-encoded, and have no option for them. Decoding the URL beforehand would break it
for a password with `/`, `?` or `#`. So the library's parser is wrapped, and treats only the agent's URLs differently.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any
from urllib.parse import unquote, urlsplit

from websockets.asyncio import client


class ProxyUrl(str):
    """A proxy's URL whose login is decoded with every version of the library."""


def _wrap_parser_if_needed(module: Any) -> None:
    parse = getattr(module, "parse_proxy", None)  # a future version may lack it, and then needs no help
    if parse is None or parse("http://user:%2F@proxy").password == "/":
        return

    def parse_and_decode(url: str) -> Any:
        proxy = parse(url)
        if not isinstance(url, ProxyUrl) or proxy.username is None:
            return proxy
        written = urlsplit(url)
        return replace(proxy, username=unquote(written.username or ""), password=unquote(written.password or ""))

    module.parse_proxy = parse_and_decode


_wrap_parser_if_needed(client)
