"""A `Fleet` whose hosts connect through a relay: `python -m benchmarks.web_relay.tunnel_fleet FILE.json`."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

from benchmarks.rig.child import Json, serve
from benchmarks.rig.fleet import Fleet
from benchmarks.rig.light_host import LightHost
from roamcast.mh_agent.network.relay_tunnel import RelayTunnel
from roamcast.mh_agent.network.route_options import RouteOptions


class TunnelFleet(Fleet):
    """Each host has one of the agent's tunnels."""

    def attach_through(self, relay: str, station: str) -> Json:
        """Attach all hosts at the station with this id, through the relay with this URL."""
        self._route = relay, station
        return self.attach()

    def _make(self, host_spec: dict[str, Any]) -> LightHost:
        tunnel = RelayTunnel(*self._route, RouteOptions(), lambda: None)
        return super()._make(host_spec | {"endpoint": tunnel.endpoint})


def main(arguments: list[str]) -> None:
    """Serve until stdin ends."""
    config = json.loads(Path(arguments[0]).read_text())
    fleet = TunnelFleet(config["kind"], config["hosts"])
    serve({"hello": dict, "attach": fleet.attach_through, "round": fleet.round})
    fleet.close()


if __name__ == "__main__":
    main(sys.argv[1:])
