"""The error that `LanNode` raises to its caller."""

from __future__ import annotations

from roamcast.middleware.errors import LocalProtocolError


class LanRefused(LocalProtocolError):
    """A local update was refused, and nothing has changed. The message gives the cause and the remedy."""
