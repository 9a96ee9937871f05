"""Steps that play the driver's part in opening a rig's connections."""

from __future__ import annotations

from roamcast.middleware.mobile_host.effects import Connect, ConnectionEvent


def report(rig, connect, state, reason="", after=0):
    rig.tick(lambda core: core.connection_changed(ConnectionEvent(connect.connection, state, reason)), after=after)


def dial(rig, *calls, after=0):
    rig.tick(*calls, after=after)
    return rig.of(Connect)[-1]


def status(rig, key):
    return rig.core.status()[key]
