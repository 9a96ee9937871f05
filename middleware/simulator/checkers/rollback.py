"""The checker of a rollback, which sees only what applications send and receive.

- *silent loss*: a message had the receipt `stored`, and a recipient has got neither the message nor a later event that
  reports a loss.
"""

from __future__ import annotations

from collections.abc import Collection

from roamcast.middleware.simulator.engine.world import Event


class RollbackChecker:
    """Follows the application events of one run."""

    def __init__(self) -> None:
        self.gaps = 0
        self.stored: list[str] = []
        """The labels of the messages that have had the receipt `stored`."""
        self._addressed: dict[str, tuple[str, str | None]] = {}
        """The sender and the addressee of each message."""
        self._received: set[tuple[str, str]] = set()
        self._excused: set[tuple[str, str]] = set()

    def observe(self, event: Event) -> None:
        """Record an event of `Trace.report`."""
        match event[1:]:
            case ("sent", sender, label, to, *_):
                self._addressed[label] = sender, to
            case ("receipt", _, label, "stored"):
                self.stored.append(label)
            case ("delivered", host, label, *_):
                self._received.add((host, label))
            case ("gap" | "identity", host, *_):
                self.gaps += 1
                self._excused.update((host, label) for label in self._addressed)

    def silent_losses(self, hosts: Collection[str]) -> list[str]:
        """Describe the stored messages that one of `hosts` lacks, without having been told of a loss."""
        missing = (pair for label in self.stored for pair in self._missing(label, hosts))
        return [f"{host} lacks the stored {label}" for host, label in missing if (host, label) not in self._excused]

    def undelivered(self, labels: Collection[str], hosts: Collection[str]) -> list[str]:
        """Describe which of these messages have not reached which of `hosts`."""
        return [f"{host} waits for {label}" for each in labels for host, label in self._missing(each, hosts)]

    def _missing(self, label: str, hosts: Collection[str]) -> list[tuple[str, str]]:
        sender, to = self._addressed[label]
        recipients = (host for host in hosts if host == to or (to is None and host != sender))
        return [(host, label) for host in recipients if (host, label) not in self._received]
