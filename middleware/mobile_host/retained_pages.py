"""The agent's side of the transfer of a wildcard's retained messages (docs/internals/subscriptions.md).

After a SUB to a wildcard, the station sends nothing but pages until the last one. The SUB is an ordinary entry, which
the cursor and the token may pass at once. The unfinished *transfer* outlives the session instead: the next HELLO names
the last owner received, and after a restart the last one acknowledged.
"""

from __future__ import annotations

from dataclasses import dataclass

from roamcast.middleware.mobile_host.state import Unfinished
from roamcast.middleware.model.host_frames import PAGES_AHEAD


@dataclass(slots=True)
class Transfer:
    """The progress of the retained messages of one SUB."""

    number: int
    """The sequence number of the SUB."""
    received: int = 0
    acked: int = 0
    """The owners of the last retained message that was received, and of the last that was acknowledged."""
    place: tuple[int, int] = (0, 0)
    """(epoch, position) of the SUB, which its retained messages share; (0, 0) if an earlier process received it."""
    outstanding: int = 0
    """The number of received entries that are not acknowledged, including the SUB."""
    is_started: bool = False
    """Whether the SUB has been delivered."""
    is_complete: bool = False
    """Whether the last page has arrived."""


class RetainedPages:
    """The transfers of one incarnation, and the flow control of the current session's pages."""

    def __init__(self, stored: Unfinished) -> None:
        resumed = Transfer(stored.number, stored.after, stored.after, is_started=True) if stored.number else None
        self.receiving = resumed
        """The transfer to which the next page belongs; None if there is none, or its SUB is only being replayed."""
        self.is_awaited = False
        """Whether the stream's next frame must be a page."""
        self.received = 0
        """The number of pages in this session."""
        self._reported = 0
        self.is_report_due = False
        """Whether a RETAINED_ACK must be sent as soon as there is room."""
        self._messages = 0
        """The number of retained messages of all transfers that are not acknowledged."""
        self._bytes = 0
        self._acknowledging = resumed
        """The last transfer whose SUB has been acknowledged."""
        self._saved = stored

    @property
    def unacknowledged(self) -> int:
        """The number of retained messages that are not acknowledged, and one more while the last page is missing."""
        return self._messages + self.is_awaited

    # ---- sessions ----

    def resumption(self) -> tuple[int, int]:
        """Return `Hello.retained`."""
        return (0, 0) if self.receiving is None else (self.receiving.number, self.receiving.received)

    def open(self) -> None:
        """Start a session. An unfinished transfer continues before the stream does, once there is room."""
        self.is_awaited = self.is_report_due = self.receiving is not None
        self.received = self._reported = 0

    def close(self) -> None:
        """End a session. A SUB that has not been delivered is replayed, with all its pages."""
        if self.receiving is not None and not self.receiving.is_started:
            self.receiving = None
        self.is_awaited = self.receiving is not None

    # ---- pages ----

    def begin(self, number: int, place: tuple[int, int]) -> Transfer:
        """Start the transfer for a SUB that will be delivered."""
        self.receiving = Transfer(number, place=place, outstanding=1)
        return self.receiving

    def add(self, transfer: Transfer, owner: int, size: int) -> None:
        """Count a retained message of a transfer, until `release`."""
        transfer.received = owner
        transfer.outstanding += 1
        self._messages += 1
        self._bytes += size

    def accepts(self, page: int) -> bool:
        """Return whether the page with this number is the next frame of the stream, and within the window."""
        return self.is_awaited and page == self.received + 1 <= self._reported + PAGES_AHEAD

    def end_page(self, is_last: bool) -> None:
        """Count a page whose entries have been added."""
        self.received += 1
        self.is_report_due = True
        if is_last:
            if self.receiving is not None:
                self.receiving.is_complete = True
            self.receiving = None
            self.is_awaited = False

    def repeat_report(self) -> None:
        """Report the pages again if the stream waits, because the last report may have been lost."""
        self.is_report_due = self.is_report_due or self.is_awaited

    def take_report(self, entries_max: int, bytes_max: int) -> int | None:
        """Return the number of pages for the RETAINED_ACK that is due; None if the application is too far behind."""
        if self._messages > entries_max or self._bytes > bytes_max:
            return None
        self.is_report_due = False
        self._reported = self.received
        return self.received

    # ---- acknowledgements ----

    def release(self, transfer: Transfer, size: int) -> None:
        """Stop counting a retained message that was acknowledged, skipped or dropped."""
        transfer.outstanding -= 1
        self._messages -= 1
        self._bytes -= size

    def acknowledge(self, transfer: Transfer, owner: int, size: int) -> None:
        """Note that the application has acknowledged the retained message of `owner`, or with 0 the SUB."""
        if owner:
            self.release(transfer, size)
        else:
            transfer.outstanding -= 1
        transfer.acked = owner
        self._acknowledging = transfer

    def take_unsaved(self) -> list[Unfinished]:
        """Return the fact to save, if it has changed."""
        transfer = self._acknowledging
        current = Unfinished()
        if transfer is not None and (transfer.outstanding or not transfer.is_complete):
            current = Unfinished(transfer.number, transfer.acked)
        saved, self._saved = self._saved, current
        return [] if current == saved else [current]
