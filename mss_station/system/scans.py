"""Control requests that are answered in slices, so that a scan of a large fleet does not stall the loop."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator

from roamcast.mss_station.errors import NotNow, StoreNotCommitted
from roamcast.mss_station.system.control_server import Client
from roamcast.mss_station.system.loop import EventLoop


class Scans:
    """The unanswered requests of one kind. Each iteration of the loop advances the oldest by one slice."""

    def __init__(self, loop: EventLoop) -> None:
        self._scans: deque[tuple[Client, Iterator[None]]] = deque()
        loop.after_poll(self._advance)
        loop.add_deadline(lambda: 0 if self._scans else None)

    def add(self, client: Client, slices: Iterator[None]) -> None:
        """Queue a scan that yields between its slices, and answers `client` at its end.

        If it raises `StoreNotCommitted` or `NotNow`, the client gets that error instead.
        """
        self._scans.append((client, slices))

    def _advance(self) -> None:
        if not self._scans:
            return
        client, slices = scan = self._scans.popleft()
        try:
            next(slices)
        except StopIteration:
            pass
        except (StoreNotCommitted, NotNow) as error:
            client.answer({"ok": False, "error": str(error), "not_now": isinstance(error, NotNow)})
        else:
            self._scans.appendleft(scan)
