"""The chat's stand-in for a login: whoever first asks for a name has it until they sign out."""

from __future__ import annotations

import re
import secrets
import threading
from http import HTTPStatus
from typing import Final

NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,23}")
DEVICE: Final = re.compile(r"[0-9a-f]{16}")


class Refused(Exception):
    """A request that the backend does not grant. Its text is for the user."""

    def __init__(self, status: HTTPStatus, text: str) -> None:
        super().__init__(text)
        self.status = status


class Sessions:
    """The users who are signed in. Any thread may call the methods."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._users: dict[str, str] = {}
        self._hosts: dict[str, set[str]] = {}

    def begin(self, name: str) -> tuple[str, str]:
        """Return a new user id, which the next holder of the name will not share, and its secret token."""
        if not NAME.fullmatch(name):
            raise Refused(HTTPStatus.BAD_REQUEST, "Use up to 24 letters from A to Z, digits and inner hyphens.")
        user, token = f"{name}.{secrets.token_hex(4)}", secrets.token_hex(16)
        with self._lock:
            if name == "echo" or any(other.startswith(f"{name}.") for other in self._users.values()):
                raise Refused(HTTPStatus.CONFLICT, f"The name {name} is taken. Choose another.")
            self._users[token] = user
        return user, token

    def end(self, token: str) -> None:
        """Make the token invalid, and its name available."""
        with self._lock:
            self._users.pop(token, None)
            self._hosts.pop(token, None)

    def hosts(self, token: str) -> list[str]:
        """Return the host names that the session has been given."""
        with self._lock:
            return sorted(self._hosts.get(token, ()))

    def host(self, token: str, device: str) -> str:
        """Return the host name for a device. Its user comes from the session, and never from the page.

        The chat shows it as the sender. A host's name outlasts its erasure, so use a random one for a real account.
        """
        with self._lock:
            user = self._users.get(token)
        if user is None:
            raise Refused(HTTPStatus.FORBIDDEN, "the session has ended; sign out, and join again")
        if not DEVICE.fullmatch(device):
            raise Refused(HTTPStatus.BAD_REQUEST, "the device id must have 16 hex digits")
        name = f"{user}.{device}"
        with self._lock:
            self._hosts.setdefault(token, set()).add(name)
        return name
