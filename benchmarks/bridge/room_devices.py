"""The attached devices of a room, as lightweight hosts. Usage: room_devices.py FOLDER_OF_CREDENTIALS"""

from __future__ import annotations

import sys
from contextlib import closing
from pathlib import Path
from typing import Any

from benchmarks.rig.child import Json, serve
from benchmarks.rig.fleet import Fleet
from roamcast.transport.identity.credential import read_credential

TURN_S = 0.1


class Devices(Fleet):
    """Hosts that only receive direct messages."""

    def receive(self, count: int) -> Json:
        """Read and acknowledge until `count` messages have arrived."""
        self._audiences((), mail=True)
        while self.counts.deliveries < count and not self.counts.lost and not self.counts.other:
            self.idle(TURN_S)
        self._settle(count)
        return {}


def _host_spec(file: Path) -> dict[str, Any]:
    credential = read_credential(file)
    [station] = credential.stations
    keys = {"key": station.key, "public": credential.keys.public, "secret": credential.keys.secret}
    return {"name": credential.name, "label": "", "endpoint": station.endpoint, "slot": 1, "incarnation": 1, **keys}


def main(folder: str) -> None:
    with closing(Devices("station", [_host_spec(file) for file in Path(folder).glob("*.toml")])) as devices:
        serve({"hello": devices.attach, "receive": devices.receive})


if __name__ == "__main__":
    main(sys.argv[1])
