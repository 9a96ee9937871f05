"""A host's progress in its stream. `state.stream` derives the pending entries from it."""

from __future__ import annotations

from dataclasses import dataclass

from roamcast.middleware.model.rows import Vector, raised


@dataclass(slots=True)
class StreamState:
    """The start of a host's stream and the part that it has acknowledged, in the positions of its newest session.

    Each WELCOME creates one. It outlives the connection, because the host's next HELLO names one of its positions.
    `base`, `past`, `base_cursor` and `shift` are durable, and are documented in `RecordImage`.
    """

    # ---- changed by the methods below ----
    base: Vector = ()
    """Use `state.stream.base_of`, which adds the host's floor."""
    past: Vector = ()
    base_cursor: int = 0
    shift: int = 0
    acked_cursor: int = 0
    """The highest position that the host has acknowledged. After a restart it falls back to `base_cursor`."""
    acked: Vector = ()
    """The `ResumeToken.acked` that the host has last reported; empty if it has reported none."""
    last_sent: int = 0
    """An upper bound of the positions sent, once the session has ended. Until then, see `HostSession.sent`."""
    sent_before: int = 0
    """The highest log position sent in earlier sessions of this stay."""

    # ---- changed by `state.stream` ----
    skip_to: int | None = None
    """A position up to which `base` covers the backlog, once it has been looked up."""

    @property
    def highest_sent(self) -> int:
        """The highest log position sent to an absent host during its stay."""
        return max(self.last_sent, self.sent_before)

    def for_next_session(self, base: Vector, past: Vector, at: int) -> StreamState:
        """Return the state for the next session of the stay, whose positions begin after `at`."""
        return StreamState(base, past, base_cursor=at, acked_cursor=at, last_sent=at, sent_before=self.highest_sent)

    def acknowledge(self, cursor: int) -> None:
        """Note that the host has acknowledged the positions up to `cursor`."""
        self.acked_cursor = cursor

    def acknowledge_token(self, acked: Vector) -> None:
        """Note the entries that the host's resume token shows as acknowledged."""
        self.acked = acked

    def checkpoint(self) -> None:
        """Include the acknowledged position in the record's next image."""
        self.base_cursor = self.acked_cursor

    def stop_at(self, sent: int) -> None:
        """Note that the session has ended, and has sent nothing beyond the position `sent`."""
        self.last_sent = sent

    def set_final_cursor(self, cursor: int, vector: Vector) -> None:
        """Take `cursor` as the host's final position. `vector` is DELIV there, which any station can interpret."""
        self.base_cursor = self.acked_cursor = cursor
        self.base = raised(self.base, vector)

    def skip_spooled(self, vector: Vector, sent: int) -> None:
        """Omit the entries of `vector`, which have been copied to the spool. No position beyond `sent` was sent."""
        self.base = raised(self.base, vector)
        self.last_sent = self.sent_before = sent

    def extend_past(self, vector: Vector) -> None:
        """Count the entries of `vector` among those that the host may have received or sent."""
        self.past = raised(self.past, vector)
