"""The completeness of a station's copy of the configuration (docs/internals/catching-up.md)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from roamcast.middleware.model.rows import Kind

IsProvisional = Callable[[Kind, int, int], bool]
"""Returns whether only entries of a partial transfer permit a log entry, given its kind, host and addressee."""

PROVISIONAL_PERMISSION = (
    "this station has only a part of the latest changes of permissions; try again later, or an operator can check "
    "with `mss-station status`"
)


@dataclass(frozen=True, slots=True)
class CatchUpState:
    """The state of a station's configuration. The defaults describe the only station of a group."""

    has_peers: bool = False
    """Whether other stations may have entries that are still on their way."""
    is_behind: bool = False
    """Whether a peer that responds may have entries that are missing here. Decisions that need them wait."""
    is_incomplete: bool = False
    """Whether a transfer has partly arrived, so that the entries may be a mixture that no operator has written."""
    is_new: bool = False
    """Whether the station has never caught up since it joined."""
    is_provisional: IsProvisional = lambda kind, host, addressee: False
    may_lag: bool = False
    """Whether a peer responds. Its latest entries may be on their way, so a final decision needs a check first."""

    @property
    def is_settled(self) -> bool:
        """Whether the absence of an entry may be acted on."""
        return not (self.is_behind or self.is_incomplete)
