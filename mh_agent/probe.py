"""Find out whether a host reaches a station, without disturbing the agent that has its session.

This module is not part of the public interface.
"""

from __future__ import annotations

import time
import zlib
from contextlib import ExitStack, closing
from typing import Final

import cbor2

from roamcast.mh_agent.network.dialer import Dialer
from roamcast.mh_agent.network.route_options import RouteOptions
from roamcast.mh_agent.state.log import StateLog
from roamcast.transport.identity.credential import Credential

STEP_S: Final = 0.05


class _StateCopy:
    """A `StateStore` that is only read."""

    def __init__(self, data: bytes) -> None:
        self._data = data

    def load(self) -> bytes:
        return self._data

    def append(self, data: bytes, /) -> None:
        raise TypeError("a copy of a state cannot be written")


def reaches_station(credential: Credential, state: bytes, timeout_s: float) -> bool:
    """Return whether a station of the credential or of the agent's `state` accepts the host's key. No HELLO is sent.

    Raises StateError if the state is damaged.
    """
    image = StateLog(_StateCopy(state), cbor2.dumps, cbor2.loads, zlib.crc32).initial_image
    stations = {(known.id, known.endpoint, known.key) for known in credential.stations}
    stations |= {(id, endpoint, key.decode()) for id, _, endpoint, key in image.stations}
    dialer = Dialer(credential, RouteOptions(relays=credential.relays), wake=lambda: None)
    deadline = time.monotonic() + timeout_s
    with ExitStack() as stack:
        stack.callback(dialer.release)
        trying = [stack.enter_context(closing(dialer.connect(*station))) for station in stations]
        while trying and time.monotonic() < deadline:
            for connection in trying:
                connection.advance()
                if connection.dealer is not None:
                    return True
            trying = [connection for connection in trying if connection.failure is None]
            time.sleep(STEP_S)
    return False
