"""A faulty host that sends pings as fast as it can, and reconnects: `python -m benchmarks.live.pings FILE.json`."""

from __future__ import annotations

import json
import sys
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

import zmq

from benchmarks.rig.child import Json, serve
from roamcast.middleware.model.host_frames import Ping
from roamcast.transport.identity.curve import CurveKeys
from roamcast.transport.sockets.context import set_client
from roamcast.transport.wire.host import encode_up

BLOCKED_MS = 250
"""The time without progress after which it opens a new connection."""


def flood(host_spec: Json, seconds: float) -> Json:
    """Send for `seconds` without reading. Return the counts of a live flood."""
    ping, sent, end = encode_up(Ping(1, 0)), 0, time.monotonic() + seconds
    while time.monotonic() < end:
        with zmq.Context() as context, context.socket(zmq.DEALER) as socket, suppress(zmq.Again):
            set_client(socket, CurveKeys(host_spec["public"], host_spec["secret"]), host_spec["key"])
            socket.setsockopt(zmq.SNDTIMEO, BLOCKED_MS)
            socket.connect(host_spec["endpoint"])
            while time.monotonic() < end:
                socket.send(ping)
                sent += 1
    return {"sent": sent, "untaken": 0, "given": 0, "seconds": seconds}


if __name__ == "__main__":
    serve({"hello": dict, "flood": partial(flood, json.loads(Path(sys.argv[1]).read_text())["hosts"][0])})
