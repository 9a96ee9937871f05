"""Roamcast for the link benchmark: one station process and two agents, all with default settings."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from benchmarks.link_clients import FIXED, MOBILE, Engine
from examples.support.cluster import Station, check_command, replace_endpoint
from examples.support.relay import Relay
from roamcast.mh_agent import Agent, Message


class RoamcastClient:
    def __init__(self, credential: Path) -> None:
        self._agent = Agent(credential, acknowledge="manual")

    def is_attached(self) -> bool:
        return bool(self._agent.status["state"] == "open")

    def is_settled(self) -> bool:
        return not self._agent.status["outbox"]

    def send(self, to: str, body: bytes) -> None:
        self._agent.send(to, body)

    def receive(self, timeout_s: float) -> bytes | None:
        event = self._agent.receive(timeout_s)
        if event is None:
            return None
        event.ack()
        return event.body if isinstance(event, Message) else repr(event).encode()

    def go_offline(self) -> None:
        self._agent.suspend()

    def go_online(self) -> None:
        self._agent.resume()

    def close(self) -> None:
        self._agent.close()


@contextmanager
def serve(workdir: Path, relay: Relay) -> Iterator[Engine]:
    """Run a station that advertises the gate as its address, so that a reconnect cannot bypass the shaped link."""
    with closing(Station(workdir, 1)) as station:
        proxy = relay.proxy(station.hosts)
        addresses = ("--hosts", proxy.endpoint, "--stations", station.stations)
        check_command("mss-station", "init", station.directory, "--id", station.id, "--group", "bench", *addresses)
        with (station.directory / "station.toml").open("a") as settings:
            settings.write(f'bind-hosts = "{station.hosts}"\n')
        station.start()
        station.wait_ready()
        for name in (MOBILE, FIXED):
            check_command("mss-station", "hosts", "enrol", station.directory, name, "--out", workdir / f"{name}.toml")
        direct = workdir / f"{FIXED}.toml"
        direct.write_text(replace_endpoint(direct.read_text(), proxy.endpoint, station.hosts))
        yield Engine(proxy, lambda name: RoamcastClient(workdir / f"{name}.toml"))
