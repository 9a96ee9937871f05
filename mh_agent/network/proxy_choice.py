"""Choose the proxy through which a relay is dialled."""

from __future__ import annotations

import ipaddress
import urllib.request
from importlib.util import find_spec
from urllib.parse import urlsplit


def choose_proxy(relay: str, option: str | bool) -> str | None:
    """Return the proxy's URL, or None for a direct connection. `option` is the agent's argument `proxy`.

    True takes it from the environment or the system, in the order of `websockets`. Unlike that library, it accepts an
    address without a scheme, as curl does, and prefers a SOCKS proxy only if the package for it is installed.
    """
    if option is not True:
        return option or None
    url = urlsplit(relay)
    is_secure = url.scheme == "wss"
    port = url.port or (443 if is_secure else 80)
    if _is_local(url.hostname) or urllib.request.proxy_bypass(f"{url.hostname}:{port}"):
        return None
    configured = urllib.request.getproxies()
    kinds = ("wss", "socks", "https") if is_secure else ("ws", "socks", "https", "http")
    proxies = [_with_scheme(kind, configured[kind].strip()) for kind in kinds if configured.get(kind, "").strip()]
    usable = [proxy for proxy in proxies if not proxy.lower().startswith("socks") or find_spec("python_socks")]
    return next(iter(usable or proxies), None)  # an unusable proxy gives an error; it is not bypassed


def _with_scheme(kind: str, address: str) -> str:
    if kind == "socks":  # macOS reports every proxy with http://
        address = address.removeprefix("http://")
    return address if "://" in address else f"{'socks5h' if kind == 'socks' else 'http'}://{address}"


def _is_local(host: str | None) -> bool:
    """Return whether `host` is this machine, which a proxy from the environment could not reach."""
    try:
        return ipaddress.ip_address(host or "").is_loopback
    except ValueError:
        return host == "localhost"
