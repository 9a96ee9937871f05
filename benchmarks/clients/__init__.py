"""One client per system, shared by the benchmarks `--links` and `--peers`."""

from __future__ import annotations

from typing import Protocol


class Client(Protocol):
    """A client with a persistent session. It starts to connect when it is created."""

    def is_attached(self) -> bool: ...

    def is_settled(self) -> bool:
        """Return whether the server has confirmed everything that was sent."""

    def send(self, to: str, body: bytes) -> None:
        """Queue a message, also while offline."""

    def receive(self, timeout_s: float) -> bytes | None: ...

    def suspend(self) -> None: ...

    def resume(self) -> None: ...

    def close(self) -> None: ...
