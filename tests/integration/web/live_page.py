"""Real stations with live pages, and the ailments that those pages must explain. The ailing station is s3."""

from __future__ import annotations

import math
import re
import resource
import shutil
import sqlite3
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from playwright.sync_api import Page, expect

from examples.support.cluster import Cluster
from examples.support.ports import free_port
from tests.support import incoming_links, machine_faults
from tests.support.small_volume import fill
from tests.support.waiting import until

PATIENCE_MS = 60_000


class WatchedGroup(Cluster):
    """A group whose stations serve their pages. With `volume`, the directory of s3 is on that small volume."""

    def __init__(
        self, home: Path, count: int = 3, settings: Mapping[str, str] | None = None, volume: Path | None = None
    ) -> None:
        super().__init__(home, count, launch=machine_faults.launch, settings=settings)
        expect.set_options(timeout=PATIENCE_MS)
        self.volume = volume
        self.urls: dict[str, str] = {}
        for station in self.stations:
            address, file = f"127.0.0.1:{free_port()}", station.directory / "station.toml"
            file.write_text(f'http = "{address}"\n{file.read_text()}')
            self.urls[station.id] = f"http://{address}/"
        if volume is not None:
            directory = self.station("s3").directory
            directory.symlink_to(shutil.move(directory, volume))

    def __enter__(self) -> Self:
        super().__enter__()
        self.ada = self.agent("ada", "s1")
        return self

    def watch(self, page: Page, station: str) -> None:
        """Open the page of a station, and wait until it shows a healthy group."""
        page.goto(self.urls[station])
        expect(page.locator("#verdict-title")).to_have_text("Ready")

    def write_until(self, condition: Callable[[], object], what: str) -> None:
        """Send messages at s1 until `condition` holds, because an idle station does not notice its disk."""
        until(lambda: condition() or not self.ada.send("ada", bytes(20_000)), what)


def _await_failed_store(group: WatchedGroup) -> None:
    s3 = group.station("s3")
    group.write_until(lambda: s3.admin.health().reason == "store_failed", "the store of s3 fails")


@contextmanager
def full_disk(group: WatchedGroup) -> Iterator[None]:
    assert group.volume is not None
    ballast = fill(group.volume)
    _await_failed_store(group)
    yield
    ballast.unlink()


@contextmanager
def failing_disk(group: WatchedGroup) -> Iterator[None]:
    process = group.station("s3").process.pid
    limits = resource.prlimit(process, resource.RLIMIT_FSIZE)
    resource.prlimit(process, resource.RLIMIT_FSIZE, (0, limits[1]))
    _await_failed_store(group)
    yield
    resource.prlimit(process, resource.RLIMIT_FSIZE, limits)


@contextmanager
def locked_store(group: WatchedGroup) -> Iterator[None]:
    store = group.station("s3").directory / "station.db"
    with closing(sqlite3.connect(store, timeout=60, isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        _await_failed_store(group)
        yield


@contextmanager
def slow_disk(group: WatchedGroup) -> Iterator[None]:
    s3 = group.station("s3")

    def is_reported() -> bool:
        return "disk_slow" in [problem.kind for problem in s3.admin.health().problems]

    machine_faults.slow_disk(s3, 1.5)
    group.write_until(is_reported, "s3 reports its disk")
    yield
    machine_faults.slow_disk(s3, 0)
    group.write_until(lambda: not is_reported(), "the report ends")


@contextmanager
def hanging_disk(group: WatchedGroup) -> Iterator[None]:
    s3 = group.station("s3")
    machine_faults.slow_disk(s3, math.inf)
    group.write_until(lambda: machine_faults.count_slow_syncs(s3), "s3 waits for its disk")
    try:
        yield
    finally:
        machine_faults.slow_disk(s3, 0)


@contextmanager
def wrong_clock(group: WatchedGroup) -> Iterator[None]:
    machine_faults.shift_clock(group.station("s3"), 600)
    yield
    machine_faults.shift_clock(group.station("s3"), 0)


@contextmanager
def frozen(group: WatchedGroup) -> Iterator[None]:
    group.station("s3").freeze()
    try:
        yield
    finally:
        group.station("s3").thaw()


@contextmanager
def deaf(group: WatchedGroup) -> Iterator[None]:
    incoming_links.hold(group, group.station("s3"))
    yield
    incoming_links.reconnect(group, group.station("s3"))


@contextmanager
def one_link_cut(group: WatchedGroup) -> Iterator[None]:
    group.cut("s1", "s3")
    yield
    group.restore()


def dead(*names: str) -> Callable[[WatchedGroup], AbstractContextManager[None]]:
    @contextmanager
    def kill(group: WatchedGroup) -> Iterator[None]:
        for name in names:
            group.station(name).kill()
        yield
        group.start()

    return kill


@dataclass(frozen=True)
class Ailment:
    """A fault, and the texts that the pages of s1 and s3 must show while it lasts."""

    cause: Callable[[WatchedGroup], AbstractContextManager[None]]
    at_peer: tuple[str, ...]
    at_s3: tuple[str, ...]


ONE_OUT = "Messages flow, but s3 is out of service"
HOSTS_MOVE = "Hosts move to s1 and s2"
FULL = (ONE_OUT, "Full disk at s3", HOSTS_MOVE, "df -h DIR")
FAILING = (ONE_OUT, "Failing store at s3", HOSTS_MOVE, "cannot be written")
LOCK = (
    ONE_OUT,
    "Locked store at s3",
    HOSTS_MOVE,
    "s3/station.db: another process holds its write lock",
    "fuser -v DIR/station.db",
)
CLOCK = (ONE_OUT, "Wrong clock at s3", "600 s ahead", HOSTS_MOVE, "timedatectl set-ntp true")
SLOW = (ONE_OUT, HOSTS_MOVE, "Slow disk at s3", "a sync takes")
SILENT = (ONE_OUT, "No answer from s3", HOSTS_MOVE, "mss-station run DIR", "mss-station stations retire DIR s3 --lost")
PAGE_SILENT = ("The state of the group is unknown", "No answer from s3", "mss-station run DIR")
HALTED = ("No station within reach accepts messages", "Hosts keep their new messages")

AILMENTS = {
    "full-disk": Ailment(full_disk, FULL, FULL),
    "failing-disk": Ailment(failing_disk, FAILING, FAILING),
    "locked-store": Ailment(locked_store, LOCK, LOCK),
    "slow-disk": Ailment(slow_disk, SLOW, SLOW),
    "hanging-disk": Ailment(hanging_disk, SILENT, ("s3 is stuck", "the state of the group is unknown")),
    "wrong-clock": Ailment(wrong_clock, CLOCK, CLOCK),
    "frozen": Ailment(frozen, SILENT, PAGE_SILENT),
    "one-way-partition": Ailment(deaf, (ONE_OUT, HOSTS_MOVE), (*HALTED, "No answer from s1 and s2", "s3 is cut off")),
    "one-link-cut": Ailment(
        one_link_cut, ("Ready, with problems", "s2 still hears it"), ("No answer from s1", "s2 still hears it")
    ),
    "one-dead": Ailment(dead("s3"), (*SILENT, "If one more station fails"), PAGE_SILENT),
    "two-dead": Ailment(dead("s2", "s3"), (*HALTED, "No answer from s2 and s3", "mss-station run DIR"), PAGE_SILENT),
}


def expect_texts(page: Page, texts: tuple[str, ...]) -> None:
    """Wait until the page shows all texts at once."""
    body = page.locator("body")
    for text in texts:
        body = body.filter(has_text=re.compile(re.escape(text)))
    try:
        expect(body).to_be_visible()
    except AssertionError:
        raise AssertionError(f"{texts} are not all on this page:\n{page.locator('body').inner_text()}") from None


def undergo(
    group: WatchedGroup, page: Page, ailment: Ailment, look: Callable[[str, Page], None] = lambda *_: None
) -> None:
    """Check the pages of s1 and s3 before, during and after an ailment. `look` gets each one during it."""
    with closing(page.context.browser.new_page(viewport=page.viewport_size)) as own:
        group.watch(page, "s1")
        group.watch(own, "s3")
        with ailment.cause(group):
            for station, each, texts in (("s1", page, ailment.at_peer), ("s3", own, ailment.at_s3)):
                expect_texts(each, texts)
                look(station, each)
        for each in (page, own):
            expect(each.locator("#verdict-title")).to_have_text("Ready")
