"""The current code opens the directories and files of earlier releases, and delivers all that is in them."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from roamcast.mh_agent.probe import read_state
from roamcast.middleware.mobile_host.state import Token
from roamcast.middleware.model.host_state import Stage, pack_state, unpack_state
from roamcast.mss_station.store import Store, verify_store
from roamcast.mss_station.store.schema import SCHEMA_VERSION
from roamcast.mss_station.system.datadir import PeersSeen
from tests.compat import (
    accounts,
    failover_group,
    forgotten_hosts,
    holds,
    incomplete_stations,
    migration_faults,
    replaced_devices,
    unspooled_group,
)
from tests.compat.conftest import latest_in_ci, only
from tests.compat.deployment import Deployment, endpoint_options, wait
from tests.compat.interrupted_group import EXPECTED, LARGE, resume
from tests.compat.releases import NEXT_DAY, RELEASES, SINCE_0_3, SINCE_0_4, SINCE_0_5, V0_1, V0_2, V0_6, Release
from tests.compat.relocation import STATE_MAGIC, relocate, start_relocated
from tests.unit.mss_station.store.older_stores import owner, query


def store_format(directory: Path) -> int:
    return int.from_bytes((directory / "station.db").read_bytes()[60:64])


@pytest.mark.quick
def test_every_earlier_store_format_is_recorded_and_opens(tmp_path: Path) -> None:
    archives = [(V0_1, f"store-{version}") for version in (1, 2, 3)] + [(V0_6, "store-8")]
    formats = set()
    for release, name in [*archives, *((release, "group") for release in RELEASES)]:
        north = release.unpack(name, tmp_path / f"{release}-{name}") / "north"
        formats.add(store_format(north))
        with Store.open(north, owner(north), durability="process") as store:
            assert store.load().hosts
        assert store_format(north) == SCHEMA_VERSION
        verify_store(north)
    assert formats >= set(range(1, SCHEMA_VERSION))


@pytest.mark.long
def test_an_interrupted_group_continues(tmp_path: Path) -> None:
    with Deployment(V0_1.unpack("group", tmp_path), clock=NEXT_DAY) as group:
        assert resume(group) == EXPECTED
        group.call("open", "bob", journal="journal")
        assert group.call("submit", "bob", "broadcast", b"not permitted", topic="weather", expect="refused")
        group.call("invoke", "bob", "close")

        # The invitation is still valid, and the new station accepts the old signed configuration.
        group.admin(f"join east {(tmp_path / 'invitation.token').read_text()} --id east {endpoint_options()}")
        group.start("east")
        assert group.admin("config get east settings/spool-grace").split()[0] == "100ms"

        # The delivery logs and the journal continue the recorded ones.
        group.stop("north", "south", "east")
        for station in ("north", "south", "east"):
            group.admin(f"logs verify {station}")
            group.admin(f"logs upload {station} uploaded")
        (tmp_path / "uploaded/fleet/journals").mkdir()
        (tmp_path / "journal").rename(tmp_path / "uploaded/fleet/journals/bob")
        code, output, errors = group.run("roamcast-audit --logs uploaded --out audit --date all --engine local")
        assert code == 0, output + errors


@latest_in_ci(V0_2, *SINCE_0_3)
def test_a_failover_group_continues(release: Release, tmp_path: Path) -> None:
    with Deployment(release.unpack("group", tmp_path), clock=NEXT_DAY) as group:
        assert failover_group.resume(group) == failover_group.EXPECTED
        group.admin(f"join west {(tmp_path / 'invitation.token').read_text()} --id west {endpoint_options()}")
        group.start("west")
        group.stop(*failover_group.STATIONS, "west")
        group.audit(*failover_group.STATIONS, "west")


@pytest.mark.long
def test_a_group_of_store_format_8_continues(tmp_path: Path) -> None:
    assert store_format(V0_6.unpack("store-8", tmp_path) / "north") == 8
    with Deployment(tmp_path, clock=NEXT_DAY) as group:
        assert failover_group.resume(group) == failover_group.EXPECTED
        group.stop(*failover_group.STATIONS)
        group.audit(*failover_group.STATIONS)


def test_entries_that_only_the_log_of_format_4_has_arrive(tmp_path: Path) -> None:
    with Deployment(V0_1.unpack("unspooled", tmp_path), clock=NEXT_DAY) as group:
        assert unspooled_group.resume(group) == unspooled_group.EXPECTED


@pytest.mark.long("migrated_floor_too_high", "subscriptions_not_migrated")
@pytest.mark.parametrize("fault", migration_faults.FAULTS, ids=lambda fault: fault.__name__)
def test_a_fault_in_the_migration_from_format_4_loses_messages(fault: Callable[[], None], tmp_path: Path) -> None:
    """The same store delivers everything without the fault, in the test above."""
    with Deployment(V0_1.unpack("unspooled", tmp_path), clock=NEXT_DAY, patch=fault) as group:
        received = unspooled_group.resume(group)
    assert any(set(events) - set(received[host]) for host, events in unspooled_group.EXPECTED.items())


@pytest.mark.long
def test_a_new_device_reads_a_spool_of_format_4_and_then_fails_over(tmp_path: Path) -> None:
    def token_of_bob() -> Token:
        return read_state((tmp_path / "bob.state").read_bytes().removeprefix(STATE_MAGIC)).token

    def stage_of_bob() -> Stage:
        _ada, (bob,), *_ = query(tmp_path / "north", "SELECT content FROM host_state ORDER BY number")
        return unpack_state(bob).stage

    (V0_1.unpack("group", tmp_path) / "bob.state").unlink()
    with Deployment(tmp_path, clock=NEXT_DAY) as group:
        start_relocated(group)
        wait(lambda: stage_of_bob() is Stage.SPOOLED, "north has published bob's record")
        group.attach("bob", "north")
        group.call("submit", "bob", "send", "bob", b"end")
        events = group.receive_until("bob", b"end")
        assert events[0] == ("StateLost",) and ("mail", "ada", b"bob" + LARGE) in events
        assert group.call("next_fields", "bob", timeout_s=0) is None  # acknowledges the last message
        wait(lambda: token_of_bob().acked, "bob has a resume token")
        group.kill("north")
        group.call("submit", "bob", "send", "bob", b"again")
        assert group.receive_until("bob", b"again") == []


@latest_in_ci(*SINCE_0_4)
def test_erasures_idempotency_keys_and_the_profile_continue(release: Release, tmp_path: Path) -> None:
    with Deployment(release.unpack("accounts", tmp_path), clock=NEXT_DAY) as group:
        accounts.check(group)


@latest_in_ci(*SINCE_0_5)
def test_an_incomplete_station_discards_nothing_and_catches_up(release: Release, tmp_path: Path) -> None:
    with Deployment(release.unpack("incomplete-return", tmp_path), clock=NEXT_DAY) as group:
        incomplete_stations.check_return(group)


@pytest.mark.long
@only(*SINCE_0_5)
def test_the_backup_of_an_incomplete_station_is_restored_with_a_warning(release: Release, tmp_path: Path) -> None:
    with Deployment(release.unpack("incomplete-return", tmp_path), clock=NEXT_DAY) as group:
        code, _, warnings = group.run("mss-station restore south.backup restored --alone")
    assert code == 0, warnings
    assert "may lack any number of hosts" in warnings


@pytest.mark.long
@only(*SINCE_0_5)
def test_a_station_that_has_never_caught_up_completes_its_join(release: Release, tmp_path: Path) -> None:
    with Deployment(release.unpack("incomplete-join", tmp_path), clock=NEXT_DAY) as group:
        incomplete_stations.check_join(group)


@latest_in_ci(*SINCE_0_5)
def test_a_hold_continues_and_forgotten_hosts_stay_forgotten(release: Release, tmp_path: Path) -> None:
    with Deployment(release.unpack("forgotten-and-held", tmp_path), clock=NEXT_DAY) as group:
        start_relocated(group)
        holds.check(group)
        forgotten_hosts.check(group)


@pytest.mark.long
@only(*SINCE_0_5)
def test_forgetting_continues_a_month_later(release: Release, tmp_path: Path) -> None:
    with Deployment(release.unpack("forgotten-and-held", tmp_path), clock=NEXT_DAY + forgotten_hosts.MONTH) as group:
        start_relocated(group)
        forgotten_hosts.check_a_month_later(group)


@latest_in_ci(*SINCE_0_3)
def test_lifetimes_and_inherited_floors_continue(release: Release, tmp_path: Path) -> None:
    with Deployment(release.unpack("devices", tmp_path), clock=NEXT_DAY) as group:
        replaced_devices.check(group)


@pytest.mark.quick
@only(*SINCE_0_3)
def test_each_form_of_own_floor_keeps_its_meaning(release: Release, tmp_path: Path) -> None:
    """An application would notice a wrong `own_floor` only after a second station has bound its device."""
    stored = replaced_devices.stored_states(release.unpack("devices", tmp_path) / "north")
    bob, cyd, dee = (unpack_state(stored[host]) for host in ("bob", "cyd", "dee"))
    assert any(bob.floor) and bob.own_floor == ()
    assert any(cyd.floor) and cyd.own_floor == cyd.floor
    assert 0 < dee.own_floor[1] < dee.floor[1]
    assert [pack_state(state) for state in (bob, cyd, dee)] == list(stored.values())


@pytest.mark.long("0.3.0", "0.4.0", "0.5.0")  # the store of 0.2.0 passes through the same migrations
@only(V0_2, *SINCE_0_3)
def test_a_backup_is_restored(release: Release, tmp_path: Path) -> None:
    release.unpack("group", tmp_path)
    for station in failover_group.STATIONS:
        shutil.rmtree(tmp_path / station)
    with Deployment(tmp_path, clock=NEXT_DAY) as group:
        group.admin("restore north.backup north --alone")
        start_relocated(group)
        group.call("open", "bob")
        group.call("submit", "bob", "send", "bob", b"end")
        events = group.receive_until("bob", b"end")
    assert events.count(("Discontinuity",)) == 1
    assert [event for event in events if "ada" in event] == [
        ("broadcast", "ada", b"waiting"),
        ("mail", "ada", LARGE),
        ("topic", "weather", "ada", b"rain"),
    ]


@pytest.mark.quick
def test_peers_seen_is_read(release: Release, tmp_path: Path) -> None:
    """A station replaces this file if it cannot read it, so a running group would not show the failure."""
    assert PeersSeen(release.unpack("group", tmp_path) / "south").seen[1].starts >= 2


@pytest.mark.long("2", "3")
@pytest.mark.parametrize("version", [1, 2, 3])
def test_an_older_store_is_migrated(version: int, tmp_path: Path) -> None:
    relocate(V0_1.unpack(f"store-{version}", tmp_path))
    assert store_format(tmp_path / "north") == version
    with Deployment(tmp_path, clock=NEXT_DAY) as group:
        group.start("north")
        group.attach("ada", "north")
        group.attach("bob", "north")
        group.call("submit", "ada", "send", "bob", b"end")
        assert group.receive_until("bob", b"end") == [("broadcast", "ada", b"to all"), ("mail", "ada", LARGE)]
