"""A script that fills a private 24 MiB volume with a backlog and drains it. It prints "fine" if every check passes."""

from __future__ import annotations

import sys
from contextlib import suppress
from pathlib import Path

from roamcast.middleware.model.backlog import EVERYBODY, BacklogEntry, PutBacklog, TrimBacklog
from roamcast.middleware.model.host_state import HostState
from roamcast.middleware.model.rows import Kind, Row
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.writes import DropRows, PutHostState, PutRow
from roamcast.mss_station.errors import StoreFull
from roamcast.mss_station.store import StationIdentity, Store

SIZE = 200_000
directory, identity = Path(sys.argv[1]), StationIdentity("north", 1, 7)
is_erasing = "erasing" in sys.argv[2:]


def row(n: int) -> Row:
    return Row(1, n, (), n, Kind.BROADCAST, 1, 1, n, (0, 0), 0, bytes([n % 251]) * SIZE, SIZE, n)


def fill(store: Store, n: int) -> int:
    """Accept and archive messages until one is refused, and return the number of the last one."""
    while True:
        try:
            store.commit([PutRow(row(n + 1), n + 1)])
        except StoreFull:
            return n
        n += 1
        with suppress(StoreFull):
            archive(store, n)


def archive(store: Store, last: int) -> None:
    for n in range(store.load().streams[1].floor + 1, last + 1):
        store.commit([PutBacklog((BacklogEntry(n, row(n), EVERYBODY, (0, n), n, n * SIZE),)), DropRows(1, n)])


Store.create(directory, identity)
with Store.open(directory, identity) as store:
    # The writer ignores the full disk and also uses the space of the reserve.
    last = fill(store, 0)
    assert store.release_reserve()
    last = fill(store, last)
    assert last * SIZE > 16 << 20
    archive(store, last)

    # Acknowledgements keep committing, although together they write more than the free space to the write-ahead log.
    (directory / "another program").write_bytes(bytes(max(0, store.free_space() + store.wal_bytes() - (5 << 20))))
    store.checkpoint()
    (directory / "its second file").write_bytes(bytes(store.free_space() - (1 << 20)))
    for cursor in range(600):
        store.commit([PutHostState(HostState(1, cursor=cursor))])

    backlog = store.load().backlog
    for n in range(1, last + 1):
        assert backlog.payload(1, n) == row(n).item
        store.commit([PutHostState(HostState(1, (0, n))), TrimBacklog(EVERYBODY, n)])
        if is_erasing and n == last // 2:  # secure deletion moves the later half of the backlog
            store.start_secure_deletion(-60 * SECOND)
            now = -50 * SECOND
            while now < -48 * SECOND:
                now = store.housekeep(now)
            assert not store.unused_bytes() and not store.wal_bytes()

    now = 0
    while now < 10 * SECOND:
        now = store.housekeep(now)
    assert store.log_bytes() + store.wal_bytes() < 2 << 20
    (directory / "its second file").unlink()
    assert store.restore_reserve() and fill(store, last) > last
print("fine")
