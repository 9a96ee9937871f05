"""A fair worker that forwards each line to the other devices of its room. Usage: room_worker.py URL list|loop"""

from __future__ import annotations

import sys
import threading
from functools import partial

from psycopg import Connection

from benchmarks.rig.child import serve
from roamcast.mss_station.backend.bridge import InboxRow, Worker, send


def forward(way: str, db: Connection, row: InboxRow) -> None:
    """Store a line under its room's lock, and send it with one call or with one for each device."""
    if row.kind != "message":
        return
    room = row.headers["room"]
    db.execute("SELECT FROM rooms WHERE name = %s FOR NO KEY UPDATE", [room])
    [(line,)] = db.execute("INSERT INTO lines (room, body) VALUES (%s, %s) RETURNING id", [room, row.body])
    others = db.execute("SELECT host FROM devices WHERE room = %s AND host <> %s", [room, row.sender])
    devices, headers = [host for (host,) in others], {"room": room, "line": str(line)}
    if way == "list":
        send(db, row.body, to=devices, headers=headers)
    else:
        for device in devices:
            send(db, row.body, to=device, headers=headers)


def main(url: str, way: str) -> None:
    threading.Thread(target=Worker(url, partial(forward, way), fair=True).run, daemon=True).start()
    serve({"hello": dict})


if __name__ == "__main__":
    main(*sys.argv[1:])
