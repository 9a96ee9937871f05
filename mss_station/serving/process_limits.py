"""The limits of asyncio and websockets that have no option, and that we therefore change for the whole process.

Neither attribute is documented. Tests show that each still has its effect in the installed version.
"""

from __future__ import annotations

from asyncio import sslproto
from typing import Final

from websockets import http11

TLS_BUFFER_BYTES: Final = 4 << 10


def shrink_tls_buffers() -> None:
    """Replace the buffer of 256 KiB that asyncio allocates for each TLS connection."""
    sslproto.SSLProtocol.max_size = TLS_BUFFER_BYTES


def allow_header_lines(size: int) -> None:
    """Let one header of a WebSocket request, such as `Cookie`, have `size` bytes instead of 8 KiB."""
    http11.MAX_LINE_LENGTH = max(http11.MAX_LINE_LENGTH, size)
