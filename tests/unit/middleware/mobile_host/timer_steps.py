"""Steps that attach a rig, with a resume token by default, and then follow its timers."""

from __future__ import annotations

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Connect, ConnectionEvent
from roamcast.middleware.model.host_frames import Grant, Ping, Pong, Uack

GRANT = Grant((0, 4), (0, 4), 0)


def attach(rig, token=True, handshake=0):
    """Complete the last Connect, or the first of a new core, and open a session."""
    if state(rig) == "off":
        rig.tick(AgentCore.start)
    event = ConnectionEvent(rig.of(Connect)[-1].connection, "established")
    rig.tick(lambda core: core.connection_changed(event), after=handshake)
    rig.receive(rig.welcome(at=-1, grant=GRANT if token else None))


def state(rig):
    return rig.core.status()["state"]


def next_timer(rig):
    """Run the next timer, and return the time until then."""
    delay = max(0, rig.core.next_deadline() - rig.now)
    rig.tick(after=delay)
    return delay


def silence(rig):
    """Answer nothing, and return the time until the session ends."""
    start = rig.now
    while state(rig) == "open":
        next_timer(rig)
    return rig.now - start


def answer_ping(rig):
    """Answer the next PING, and return the time until it was sent."""
    delay = next_timer(rig)
    assert rig.sent(Ping)
    rig.receive(Pong(-1))
    return delay


def send_and_confirm(rig, after=0):
    rig.tick(after=after)
    rig.receive(Uack(rig.epoch, rig.submit(), 1, 1))
