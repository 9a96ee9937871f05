"""Construction of the stations, hosts and networks of a full-system run, and changes to their configuration."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from roamcast.middleware.fifo_broadcast.layout import FLAT, Layout
from roamcast.middleware.membership.restore import restore_writes
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.settings import MS
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import DurableState
from roamcast.middleware.simulator.checkers.replicas import ReplicaChecker
from roamcast.middleware.simulator.checkers.resends import Resends
from roamcast.middleware.simulator.checkers.topic_revocation import check_permissions
from roamcast.middleware.simulator.engine.disk import Disk, copy_state, parse_disk_faults
from roamcast.middleware.simulator.engine.links import RadioNet, WiredNet
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.engine.world import Trace, World
from roamcast.middleware.simulator.nodes.application import Behaviour, apply_facts, copy_image
from roamcast.middleware.simulator.nodes.clustered_station import ClusterStationNode
from roamcast.middleware.simulator.nodes.group import Group
from roamcast.middleware.simulator.nodes.host import HostNode, listing
from roamcast.middleware.simulator.nodes.mixed_live import LiveHost
from roamcast.middleware.simulator.nodes.station import WALL_ZERO
from roamcast.middleware.simulator.nodes.station_faults import StationFaults
from roamcast.middleware.simulator.nodes.stored_forms import StoredForms
from roamcast.middleware.simulator.scenarios.stations.layouts import draw_layout
from roamcast.middleware.simulator.scenarios.stations.options import Options
from roamcast.middleware.simulator.scenarios.stations.permissions import Permissions


class Deployment:
    """Adds stations and hosts to `group`, and stands in for the replicated configuration.

    The constructor creates the networks and the founding stations, but does not start them.
    """

    def __init__(
        self, seed: int, options: Options, world: World, trace: Trace, group: Group, disk_faults: frozenset[str]
    ) -> None:
        self.options = options
        self.world = world
        self.trace = trace
        self.group = group
        self.healed = False
        """Whether the fault phase has ended."""
        self.enrolled = 0
        """Number of enrolments requested so far."""
        self.revoked: dict[int, bool] = {}
        """Number of each host that the configuration marks as revoked -> whether it is also erased."""
        model = options.link_model()
        self.radio = RadioNet(world, trace, model, stream(seed, "radio"))
        self.wired = WiredNet(world, model, stream(seed, "wired"), group.stations)
        self.permissions = Permissions(seed, options, world, trace, group)
        founders = tuple(range(1, options.stations + 1))
        self.layout = draw_layout(stream(seed, "clusters"), founders) if options.clusters else FLAT
        self.host_type: Callable[[int], Callable[..., LiveHost]] = lambda _: LiveHost
        """Gives the class of the nth host. Tests replace it to run other agents."""
        self._layout_version = 0
        self.stored_forms = StoredForms(options.header_bytes, options.strips_for_all)
        self._is_upgraded = not (options.tokenless or options.header_bytes)
        self._seed = seed
        self._disk_faults = sorted(disk_faults)
        self.resends = Resends(group)
        self._replicas = ReplicaChecker(group.stations, self.resends)
        for slot in founders:
            self._make_station(slot, founders, DurableState())
        self.permissions.publish_immediately()
        self.publish()

    # ---- stations ----

    def _make_station(self, slot: int, founders: tuple[int, ...], state: DurableState) -> ClusterStationNode:
        options = self.options
        rng = stream(self._seed, f"station {slot}")
        faults = parse_disk_faults(self._disk_faults, "station")
        node = ClusterStationNode(
            self.world,
            self.trace,
            self.radio,
            self.wired,
            slot=slot,
            founders=founders,
            settings=options.settings(),
            disk=Disk(state, self._replicas.apply, copy_state, stream(self._seed, f"disk {slot}"), faults),
            faults=StationFaults(),
            rng=rng,
            skew=rng.randint(-options.skew, options.skew),
        )
        if not self._is_upgraded:
            node.stored_forms = self.stored_forms
        if options.catch_up:
            node.delay_configuration(stream(self._seed, f"catch up {slot}"), options.catch_up, options.lags)
        node.check_delivery = check_permissions
        node.live_loss = options.live_loss
        node.live_slow = options.live_slow
        node.begin(self.group.stations, self.layout, options.clusters)
        self.group.stations[slot] = node
        return node

    def add_station(self, slot: int, sponsor: int) -> ClusterStationNode:
        """Create, start and return a station whose JOIN has been answered. Raises Violation if `slot` is in use."""
        if slot in self.group.stations:
            raise Violation("slot assigned twice", [f"station {sponsor} admits a second station as {slot}"])
        view = View(tuple(sorted((sponsor, slot))), serving=False, sponsor=sponsor)
        node = self._make_station(slot, (), DurableState(view=view))
        node.known = {host.number: host.name for host in self.group.hosts if host.number not in self.group.forgotten}
        for number, erases in self.revoked.items():
            node.revoke(number, erases)
        node.faults = self.station_faults()
        self.permissions.initialise(node)
        for ended, successor in self.group.ended.items():
            node.configure("close_station", ended, successor)
        self.trace.note("joins", slot, sponsor)
        node.start()
        self.publish()
        return node

    def restore_station(self, old: ClusterStationNode) -> None:
        """Start a lone station in the next slot, which continues from the disk of `old`."""
        state = old.disk.load()
        state.apply(tuple(restore_writes(state, old.slot + 1, WALL_ZERO + self.world.now, reused=old.slot)))
        node = self._make_station(old.slot + 1, (), state)
        node.known = old.known
        self.permissions.initialise(node)
        node.start()
        self.publish()

    def station_faults(self) -> StationFaults:
        """Return the fault parameters of a station for the current phase."""
        options = self.options
        if self.healed:
            return StationFaults(options.one_by_one, tick_spacing=options.claims_tick // 4)
        return StationFaults(
            one_by_one=options.one_by_one,
            crash_per_effect=options.crash_per_effect,
            full_per_write=options.full_per_write,
            tick_spacing=options.claims_tick // 4,
            down_time=(0, options.duration // 4),
        )

    # ---- configuration ----

    def publish(self) -> None:
        """Give every station the current list of stations, which it passes on to its hosts."""
        for station in self.group.stations.values():
            station.configure("set_stations", self.listed())

    def listed(self) -> tuple[tuple[str, int, str, bytes], ...]:
        """Return (name, slot, address, key) of each station that has not ended."""
        return tuple(map(listing, self.group.slots))

    def upgrade(self) -> None:
        """Restart all stations, which from now on grant every host a token and send all bodies."""
        self._is_upgraded = True
        self.stored_forms.end()
        for station in self.group.stations.values():
            if station.up:
                station.crash_and_restart()

    def relayout(self, layout: Layout, rng: Random) -> None:
        """Change the cluster layout. Each station learns of it after a random delay."""
        self.layout = layout
        self._layout_version += 1
        for station in self.group.stations.values():
            delay = rng.randint(0, 10 * self.options.wired_delay)
            self.world.after(delay, station.relayout, self._layout_version, layout)

    # ---- hosts ----

    def enrol(self, slot: int, import_delay: int) -> None:
        """Enrol a new host at the station `slot`.

        Within `import_delay` after the enrolment is durable, the other stations learn of the host and it starts.
        """
        self.enrolled += 1
        name = f"h{self.enrolled}"
        number = slot << 32 | self.enrolled
        rng = stream(self._seed, f"host {name}")
        group = self.group
        behaviour = Behaviour()
        if rng.random() < self.options.lazy:
            behaviour = Behaviour(
                take_max=rng.randint(1, 4),
                take_gap=rng.randint(0, 20 * MS),
                lag=rng.randint(0, 6),
                ack_delay=rng.randint(1, 50 * MS),
            )
        faults = parse_disk_faults(self._disk_faults, "agent")
        disk = Disk(AgentImage(), apply_facts, copy_image, stream(self._seed, f"disk {name}"), faults)
        settings = self.options.agent_settings()
        host = self.host_type(self.enrolled)(
            self.world, self.trace, self.radio, group.stations, name, number, settings, behaviour, disk, rng
        )
        if not self._is_upgraded and stream(self._seed, f"token {name}").random() < self.options.tokenless:
            host.began_without_token = True
            self.stored_forms.tokenless.add(number)

        def done() -> None:
            self.trace.report("member", name)
            group.hosts.append(host)
            group.named[name] = host
            host.peers = group.named
            self.permissions.joined(name)
            for other, station in group.stations.items():
                if other != slot:
                    self.world.after(rng.randint(0, import_delay), station.learn, number, name)
            self.world.after(rng.randint(0, import_delay), self._first_start, host)

        group.stations[slot].enrol(number, name, done)

    def _first_start(self, host: LiveHost) -> None:
        if host.core is None and host.boot == 0 and not self.healed:
            host.start()

    def gets_token(self, host: HostNode) -> bool:
        """Return whether the stations grant the host a resume token."""
        return host.number not in self.stored_forms.tokenless

    def is_known(self, name: str | None) -> bool | None:
        """Return True if all stations know the addressee, False if it does not exist, and otherwise None."""
        if name is None:
            return True
        host = self.group.named.get(name)
        if host is None:
            return False
        return True if all(host.number in station.known for station in self.group.stations.values()) else None
