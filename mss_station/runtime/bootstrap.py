"""Opening a station directory: the store, the registry and a core. Used by a running station and offline commands."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import cast

from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import DurableState, PutStart, PutView, Write
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station.config.registry import ConfigRegistry, Directory
from roamcast.mss_station.config.settings import Plain
from roamcast.mss_station.config.signing import Signer
from roamcast.mss_station.config.topic_updates import past_topics
from roamcast.mss_station.errors import StoreFull, StoreUnwritable
from roamcast.mss_station.log.beginning import LogBeginning
from roamcast.mss_station.log.heads import read_heads
from roamcast.mss_station.log.writer import DeliveryLog
from roamcast.mss_station.runtime.pauses import new_run_id
from roamcast.mss_station.store import Durability, StationIdentity, Store, TailWrite
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.files import StationConfig, StationInfo, read_signing_key, read_station
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.wire.host_fast import decode_item, encode_item
from roamcast.transport.wire.properties import split_request


class LocalConfig:
    """This station's station.toml and keys. Only a key rotation changes them while the station runs.

    Raises:
        KeyFileError: A file in the station directory `path` is missing or invalid.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.config = read_station(path)
        self.signer = Signer(read_signing_key(path), self.config.info.group)

    def reload(self) -> None:
        """Read the files again and sign with the new key."""
        self.config = read_station(self.path)
        self.signer.renew(read_signing_key(self.path))


@dataclass(slots=True)
class OpenedStore:
    """An open store, its contents at that moment, and the configuration registry built from them."""

    store: Store
    image: DurableState
    registry: ConfigRegistry

    @property
    def has_only_joined(self) -> bool:
        """Whether the station has joined a group and has never run, so that it knows no topic or host of its peers."""
        return not self.image.starts and bool(self.image.lan.incomplete) and bool(self.registry.stations())


@contextmanager
def open_store(path: Path, config: StationConfig) -> Iterator[OpenedStore]:
    """Open and load the store in the station directory `path`. The caller holds the directory lock.

    Raises:
        StoreError: The store cannot be used.
    """
    identity = StationIdentity(config.info.id, config.info.slot, config.info.generation)
    with Store.open(path, identity, durability=cast(Durability, config.durability or "power")) as store:
        yield load_store(path, config, store)  # a local variable would keep the image in memory until the store closes


def load_store(path: Path, config: StationConfig, store: Store) -> OpenedStore:
    """Load an open store, and build its registry. Raises StoreError."""
    image = store.load()
    registry = ConfigRegistry(config.info, image.lan.entries, past_topics(path), image.lan.purged())
    if config.durability is None:
        store.set_durability(cast(Durability, group_setting(registry, "durability")))
    return OpenedStore(store, image, registry)


def group_setting(registry: ConfigRegistry, name: str) -> Plain:
    """Return the value of the group setting `name`, or its default."""
    value = registry.value(name)
    return registry.default(name) if value is None else value


def record_start(opened: OpenedStore, slot: int) -> int:
    """Increment the durable start count and return it. Call this before sending anything to a peer.

    The first start also stores the founding members; from then on the view defines the membership. On a full disk
    the reserve file is released.
    """
    store, image = opened.store, opened.image
    # If peers could see a count that is not durable, a healthy station would be stopped as an old copy:
    # 1. The station links to a peer with the count 5, and crashes before it has stored that count.
    # 2. It starts again, and presents the count 5 under a new boot number.
    # 3. To the peer, two boots with one count mean that the store has been rolled back.
    starts = image.starts + 1
    writes: list[Write] = [PutStart(starts)]
    if image.view is None:
        image.view = View(_founders(opened.registry, slot))
        writes.append(PutView(image.view))
    try:
        store.commit(writes)
    except StoreFull:
        if not store.release_reserve():
            raise
        store.commit(writes)
    return starts


def _founders(registry: Directory, slot: int) -> tuple[int, ...]:
    return tuple(sorted({slot, *(record.slot for record in registry.members())}))


def make_core(registry: Directory, slot: int, image: DurableState) -> StationCore:
    """Build a core from the stored state and the registry's settings. Its first tick begins a new run.

    If the store has no membership view yet, every station in the registry is a member.
    """
    core = StationCore(
        slot=slot,
        founders=_founders(registry, slot),
        settings=registry.settings(),
        image=image,
        encode_item=encode_item,
        decode_item=decode_item,
        split_request=split_request,
    )
    core.begin_run(new_run_id())
    return core


def prime_core(registry: Directory, core: StationCore) -> None:
    """Pass a core, in its first tick, the host names, revocations, topics and cluster layout."""
    for host in [*registry.hosts(), *registry.revoked()]:
        core.learn_host(host.number, host.name, host.rekeys)
    for host in registry.revoked():
        core.revoke(host.number)
    core.set_catch_up(registry.catch_up)
    core.set_topics(registry.topics())
    core.set_layout(registry.layout())


class CurrentCore:
    """A stable reference to the station's core, which the engine replaces when it reloads from the store.

    Parts that are built before the engine use this reference in place of `Engine.core`.
    """

    def __init__(self, registry: Directory, slot: int, image: DurableState) -> None:
        self._registry = registry
        self.slot = slot
        self.core = make_core(registry, slot, image)
        self.is_kept = False
        """Whether the core must stay, because its snapshot is complete but not yet in the delivery log."""

    def reload(self, image: DurableState) -> None:
        """Replace the core by one built from `image`, unless it `is_kept`."""
        if not self.is_kept:
            self.core = make_core(self._registry, self.slot, image)


def begin_log_in_pages(
    log: DeliveryLog, opened: OpenedStore, slot: int, is_stopping: Callable[[], bool] = lambda: False
) -> bool:
    """Write the pages that a log's beginning lacks, before a core is built. Return False if `is_stopping` ends that.

    Raises:
        StoreError: The store or the log cannot be written. The pages so far are kept.
    """
    view = opened.image.view
    if log.begun_to is None or (view is not None and view.sponsor):
        return True
    names = {host.number: host.name for host in [*opened.registry.hosts(), *opened.registry.revoked()]}
    beginning = LogBeginning(log, opened.image, slot, names.get)

    def commit(writes: Sequence[TailWrite]) -> bool:
        opened.store.commit(writes)
        return True

    while beginning.step(commit):
        log.maintain(is_clock_trusted=lambda: False)
        if (reason := log.stall_reason) is not None:
            raise StoreUnwritable(f"{reason}; check the disk and the folder of the log, and try again")
        if is_stopping():
            return False
    return True


def make_log(
    path: Path, own: StationInfo, signer: Signer, opened: OpenedStore, clock: Clock, metrics: Metrics
) -> DeliveryLog:
    """Open the delivery log of a stopped station, for an offline command.

    Raises:
        OSError, StoreError: The log cannot be resumed.
    """
    heads = read_heads(opened.image.lan.entries)
    return DeliveryLog(path, own, signer, opened.store.load_tail(), lambda: heads, clock, metrics)
