"""A joining station reads its hosts as they are stored, and ends with exactly the contents of the store."""

import random
import sqlite3
from contextlib import closing

import pytest

from roamcast.middleware.model.host_state import HostState
from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import DropSnapshot, DurableState, HostEntry, PutHost, PutHostState, PutView
from roamcast.mss_station.errors import StoreDamaged, StoreNotCommitted
from roamcast.mss_station.store import STORE_NAME, Store, columns, replicated

JOINING = PutView(View((1, 2), serving=False, sponsor=2))
JOINED = PutView(View((1, 2), serving=False))


def part(numbers, version=1):
    states = [PutHostState(HostState(number, cursor=version)) for number in numbers]
    return states + [PutHost(HostEntry(number, version, (0, 2, number), False)) for number in numbers]


def hosts(image):
    return image.host_states, image.hosts


def fail(*arguments):
    error = sqlite3.OperationalError("disk I/O error")
    error.sqlite_errorcode, error.sqlite_errorname = sqlite3.SQLITE_IOERR, "SQLITE_IOERR"
    raise error


@pytest.fixture
def store(directory, identity):
    """The store of a station that was restarted after the first two hosts of its snapshot."""
    with Store.open(directory, identity, durability="process") as store:
        store.commit([JOINING, *part([1, 2])])
        store.load()
        yield store


def test_the_load_that_ends_a_join_decodes_only_the_last_part(store, monkeypatch):
    store.commit(part(range(3, 1201)))
    store.housekeep(0)
    store.commit([*part([1, 1201], version=2), JOINED])
    decoded, unpack_state = [], replicated.unpack_state
    monkeypatch.setattr(replicated, "unpack_state", lambda data: decoded.append(data) or unpack_state(data))

    image = store.load()
    assert len(decoded) == 2
    assert hosts(store.load()) == hosts(image)
    assert len(decoded) == 2 + 1201, "the store of a member keeps no hosts in memory"


@pytest.mark.parametrize("known_seed", range(3))
def test_changes_and_new_sponsors_leave_no_outdated_host(store, known_seed):
    rng, model = random.Random(known_seed), DurableState()
    model.apply(part([1, 2]))
    for version in range(2, 150):
        writes = rng.sample([*part(range(1, 20), version), DropSnapshot()], 5)
        store.commit(writes)
        model.apply(writes)
        if rng.random() < 0.5:
            store.housekeep(version)
        if rng.random() < 0.3:
            assert hosts(store.load()) == hosts(model)


def test_a_part_that_is_rolled_back_leaves_nothing(store):
    before = hosts(store.load())
    store._connection.execute("PRAGMA max_page_count = 1")  # the file cannot grow
    with pytest.raises(StoreNotCommitted):
        store.commit([DropSnapshot(), *part(range(2, 2_000), version=2)])
    store.housekeep(0)
    assert hosts(store.load()) == before


def test_a_read_that_fails_is_repeated(store, monkeypatch):
    store.commit(part([2, 3], version=2))
    with monkeypatch.context() as patch:
        patch.setattr(columns, "host_entry", fail)
        store.housekeep(0)
    assert {number: entry.incarnation for number, entry in store.load().hosts.items()} == {1: 1, 2: 2, 3: 2}


def test_a_host_that_is_read_ahead_has_its_checksum_verified(store, directory):
    store.commit(part([3]))
    with closing(sqlite3.connect(directory / STORE_NAME)) as connection, connection:
        connection.execute("UPDATE host_state SET checksum = checksum + 1 WHERE number = 3")
    with pytest.raises(StoreDamaged, match="host_state"):
        store.housekeep(0)
