"""Real stations with default settings on a link of 1 s round trip and 256 kbit/s."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

from examples.support.cluster import Cluster
from examples.support.commands import station_command
from roamcast.mh_agent import Agent
from tests.support.harness import until
from tests.support.slow_stations import LARGEST, SLOW, links, random_bodies, send


def test_a_station_joins_and_everything_crosses_the_link_once(tmp_path: Path) -> None:
    with closing(Cluster(tmp_path, 1, later=1)) as cluster:
        for proxy in cluster.links.of_stations.values():
            proxy.shape(SLOW)
        s1 = cluster.station("s1")
        file = s1.directory / "station.toml"
        public = cluster.links.of_stations["s2", "s1"].endpoint
        file.write_text(file.read_text().replace("\nstations = ", f'\nstations = "{public}"\nbind-stations = '))
        cluster.enrol(["ada", "bob"])
        cluster.start()
        s2 = cluster.join(s1)
        assert s2.has_joined(60)
        with Agent(cluster.credentials["ada"]) as ada:
            send(ada, "bob", random_bodies(1, LARGEST))
        s2.spawn()
        until(s2.serves, "the snapshot has arrived")
        station_command("mail", "send", s1.directory, "s2", "x" * (LARGEST // 4))
        station_command("config", "set", s1.directory, "settings/presence", "on")
        until(lambda: not s1.status()["mail"]["waiting"], "the mail is acknowledged")
        station_command("mail", "send", s1.directory, "s2", "behind any retransmissions")
        until(lambda: s2.status()["mail"]["inbox"]["mails"] == 2, "all mail has arrived")
        payload_bytes = LARGEST + LARGEST // 4
        assert payload_bytes < cluster.links.of_stations["s1", "s2"].bytes_up < 1.15 * payload_bytes
        assert links(s1) == links(s2) == 1
