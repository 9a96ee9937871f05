"""Errors for malformed bytes, unusable key files and unusable sockets."""

from __future__ import annotations

from roamcast.middleware.errors import Error, RemoteProtocolError


class DecodeError(RemoteProtocolError):
    """The bytes are not a valid frame or file.

    Attributes:
        offset: the byte at which the problem was detected.
        reason: the problem, without the offset.
    """

    code_on_wire = "bad-frame"

    def __init__(self, offset: int, reason: str) -> None:
        super().__init__(self.code_on_wire, f"{reason} at byte {offset}")
        self.offset = offset
        self.reason = reason


class UnknownKind(DecodeError):
    """A well-formed frame of a kind that this version does not know. The connection remains usable."""

    code_on_wire = "unknown-kind"


class OtherVersion(DecodeError):
    """A handshake frame of another major protocol version, whose layout this version cannot read."""

    code_on_wire = "version"


class KeyFileError(Error):
    """A key, credential or station file is missing, damaged, or readable by other users.

    The message never quotes the file's content.
    """


class LibraryTooOld(Error):
    """The linked libzmq has known remote vulnerabilities, or lacks CURVE."""


class CannotBind(Error):
    """An endpoint of this station is in use, or is not an address of this machine."""
