"""The error that `LiveStation` raises to its caller."""

from __future__ import annotations

from roamcast.middleware.errors import LocalProtocolError


class LiveRefused(LocalProtocolError):
    """A live message was not sent, and nothing has changed.

    Attributes:
        code: the reason code, for programs. The error's message explains the cause.
    """

    def __init__(self, code: str, text: str) -> None:
        super().__init__(text)
        self.code = code
