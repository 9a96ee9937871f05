"""Errors of the protocol cores, classified by who is at fault: the caller, a remote party, or Roamcast itself."""

from __future__ import annotations


class Error(Exception):
    """The base class of every error that Roamcast raises."""


class LocalProtocolError(Error):
    """A call was invalid, such as `Agent.move` with an unknown station. The call has changed nothing.

    The message names the cause. More specific errors, such as `OutboxFull` and `MessageTooLarge`, are subclasses.
    """


class RemoteProtocolError(Error):
    """A peer or a host violated the protocol.

    Attributes:
        code: the reason code, as sent on the wire.
        text: the explanation, for people.
    """

    def __init__(self, code: str, text: str) -> None:
        super().__init__(f"{code}: {text}")
        self.code = code
        self.text = text


class InvariantError(Error):
    """An internal invariant is violated, which indicates a bug. The process stops instead of guessing."""


def ensure(condition: object, why: str) -> None:
    """Raise `InvariantError(why)` unless `condition` is true. Unlike `assert`, this also runs under `python -O`."""
    if not condition:
        raise InvariantError(why)
