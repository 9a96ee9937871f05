"""The servers of the link benchmark, each with a proxy in front of it. Roamcast has its default settings."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from benchmarks.clients import Client
from benchmarks.clients.mqtt import MqttClient
from benchmarks.clients.roamcast import RoamcastClient
from benchmarks.servers import mosquitto
from examples.support.commands import launch_script
from roamcast.mss_station.admin.credentials import with_routes
from roamcast.mss_station.testing import LocalGroup
from roamcast.mss_station.testing.fault_proxy import FaultInjector, Proxy
from tests.support.loopback import HOST

MOBILE = "mobile"
"""The client behind the shaped link."""
FIXED = "fixed"
"""The client that is connected directly to the server."""


@dataclass(frozen=True)
class Server:
    """A running server, the proxy in front of it, and a function that creates the client `MOBILE` or `FIXED`."""

    proxy: Proxy
    client: Callable[[str], Client]


@contextmanager
def serve_roamcast(workdir: Path, injector: FaultInjector, stations: int = 1) -> Iterator[Server]:
    """Run stations, the first of which the mobile host reaches only through the shaped link."""
    with closing(LocalGroup(stations, hosts=[MOBILE, FIXED], directory=workdir, proxies=False)) as group:
        for each in group.stations:
            each.launch = launch_script
        station = group.stations[0]
        proxy = injector.proxy(station.hosts)
        mobile = group.credential(MOBILE)
        mobile.write_text(with_routes(mobile.read_text(), {station.hosts: proxy.endpoint}))
        group.start()
        yield Server(proxy, lambda name: RoamcastClient(group.credential(name)))


@contextmanager
def serve_mqtt(workdir: Path, injector: FaultInjector) -> Iterator[Server]:
    with mosquitto.running(workdir) as broker:
        proxy = injector.proxy(f"tcp://{HOST}:{broker.port}")
        ports = {MOBILE: int(proxy.endpoint.rpartition(":")[2]), FIXED: broker.port}
        yield Server(proxy, lambda name: MqttClient(workdir, name, ports[name]))
