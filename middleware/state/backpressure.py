"""Backpressure: whether the station accepts messages from hosts, and the WAIT that hosts receive while it may not.

Hosts are blocked while the station joins or retires, while the log is full, and when the driver requests it (for
example because the disk is full). They are also blocked after a start until a peer has answered: a store that has
rolled back must not assign a sequence number twice. A single host is held while its next message depends on
configuration that is still arriving, or on a clock that is in doubt.
"""

from __future__ import annotations

from roamcast.middleware.model.clock_state import COMPARING_CLOCKS
from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.host_frames import Wait
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.station import StationState

CATCHING_UP = "this station is catching up with the configuration of the group"


class Backpressure:
    """The admission state of one station for hosts' messages."""

    def __init__(self, station: StationState) -> None:
        self.station = station
        self.reason: str | None = None
        """The reason for blocking that comes from the driver or from a full log; None if there is none."""
        self.blocking_slot = 0
        """The slot of the station that causes `reason`; 0 if none does."""
        self._held: dict[Channel, HostSession] = {}

    def blocked_reason(self) -> str | None:
        """Return the reason why hosts' messages are blocked, or None if they are accepted."""
        if self.station.view.sponsor:
            return "this station is still joining the group"
        if self.station.view.retiring:
            return "this station is being retired"
        return self.reason if self.station.linked else "no peer station has answered since the start"

    def send_wait(self, channel: Channel) -> None:
        """Send WAIT with the reason to the host on `channel`."""
        reason = self.blocked_reason() or (COMPARING_CLOCKS if self.station.clock.is_in_doubt else CATCHING_UP)
        self.station.send_to_host(channel, Wait(reason, self.blocking_slot, 0))

    def hold(self, session: HostSession) -> None:
        """Make a host wait until `release`. It is sent WAIT, at most once per `wait_interval`."""
        station = self.station
        if not session.wait_sent_at or station.now - session.wait_sent_at >= station.settings.wait_interval:
            self.send_wait(session.channel)
            session.wait_sent_at = station.now
            self._held[session.channel] = session

    def forget(self, session: HostSession) -> None:
        """Drop a session that has ended."""
        self._held.pop(session.channel, None)

    def release(self) -> list[HostSession]:
        """End the wait of the hosts that `hold` has stopped, and return their sessions."""
        waiting = list(self._held.values())
        self._held.clear()
        for session in waiting:
            session.wait_sent_at = 0
        return waiting
