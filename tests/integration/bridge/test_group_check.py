"""A bridge refuses the schema of another group with the same name, and never that of its own group."""

from __future__ import annotations

import signal
from contextlib import ExitStack
from functools import partial

import pytest

from examples.support.cluster import Cluster
from examples.support.commands import station_command
from roamcast.mss_station.testing import LocalGroup
from roamcast.transport.identity.credential import read_credential
from tests.integration.bridge.conftest import Backend
from tests.integration.bridge.recovery import (
    NOTICES,
    REMEDIES,
    back_up,
    change_every_key,
    exchange,
    rekey,
    restore,
    restore_station,
    use,
)
from tests.integration.lifetimes import SHORT_ABSENCE
from tests.support.waiting import TIMEOUT_S, until

CONTENT = """
SELECT roamcast.revision(), (SELECT array_agg(s ORDER BY n)::text FROM roamcast.state AS s),
    (SELECT array_agg(o ORDER BY id)::text FROM roamcast.outbox AS o)
"""


@pytest.fixture
def found(database, tmp_path):
    """Return a function that founds a group. All have the same name, the host `office`, and one database."""
    with ExitStack() as stack:

        def found(group=None):
            backend = Backend(stack.enter_context(group or LocalGroup(proxies=False)), database, tmp_path, "office")
            stack.enter_context(backend.cleanup)
            return backend

        yield found


def assert_refused(backend, *options):
    before = backend.sql(CONTENT)
    code, output = backend.command(*options)
    assert code == 3 and all(remedy in output for remedy in REMEDIES), output
    assert backend.sql(CONTENT) == before


def test_the_schema_of_another_group_is_refused_and_left_unchanged(found):
    old, new = found(), found()
    assert new.command("--migrate")[0] == 0  # a schema belongs to no group before its first session
    use(old)
    old.group.close()
    old.sql("SELECT roamcast.send('ada', 'unsent')")
    for options in (["--migrate"], [], ["--take-over"]):
        assert_refused(new, *options)
    new.sql("DROP SCHEMA roamcast CASCADE")
    new.bridge()


@pytest.mark.long
def test_a_bridge_whose_station_answers_late_starts_and_then_names_the_remedy(found):
    old, new = found(LocalGroup(2, proxies=False)), found()
    old.group.station("s1").stop()  # so the session is at a station that the other group lacks
    former = old.bridge()
    until(lambda: "attached: at the station s2" in former.output(), "the session")
    assert former.stop() == 0
    new.group.station("s1").stop()
    code, output = new.command("--migrate")
    assert code == 0 and "group_unconfirmed" in output
    bridge = new.bridge(role=None)
    until(lambda: "active:" in bridge.output(), "the bridge starts without an answer")
    new.group.start()
    line = until(lambda: [line for line in bridge.output().splitlines() if "session_unknown" in line], "the error")[0]
    assert "ERROR" in line.upper() and REMEDIES[-1] in line


def test_a_schema_outlives_every_key_of_its_group(found):
    backend = found()
    use(backend)
    change_every_key(backend)
    assert backend.command("--migrate") == (0, "")
    use(backend)
    assert backend.sql(NOTICES) == []


@pytest.mark.long
def test_a_known_station_key_needs_no_answer(found):
    backend = found()
    use(backend)
    rekey(backend)
    backend.group.station("s1").stop()
    assert backend.command("--migrate") == (0, "")
    bridge = backend.bridge(role=None)
    until(lambda: bridge.metrics().get("active"), "the bridge owns the schema")


@pytest.mark.long
def test_a_standby_of_another_group_is_refused_when_it_would_take_over(found):
    own, other = found(), found()
    own.group.station("s1").stop()
    first = own.bridge(role=None)
    until(lambda: first.metrics().get("active"), "the bridge owns the schema")
    standby = other.bridge(role="standby")
    standby.process.send_signal(signal.SIGSTOP)  # or the first would yield to it
    own.group.start()
    first.wait_role("active")
    assert first.stop() == 0
    standby.process.send_signal(signal.SIGCONT)
    assert standby.process.wait(TIMEOUT_S) == 3 and REMEDIES[0] in standby.output()


@pytest.mark.long
@pytest.mark.parametrize("stations", [1, 2])
def test_a_schema_whose_last_station_is_not_the_first_is_refused(found, stations):
    group = LocalGroup(2, hosts=["ada", "office"], proxies=False)
    use(found(group))
    assert_refused(found(LocalGroup(stations, proxies=False)))


@pytest.mark.long
def test_a_restored_database_outlives_every_key(found):
    backend = found()
    use(backend)
    backup = back_up(backend)
    use(backend)
    change_every_key(backend)
    restore(backend, backup)
    use(backend)
    assert backend.sql(NOTICES)
    restore(backend, backup)  # its incarnation has been replaced meanwhile
    code, output = backend.command()
    assert code == 3 and "--take-over" in output and REMEDIES[0] not in output
    backend.bridge("--take-over")


@pytest.mark.long
@pytest.mark.parametrize("is_older", [True, False], ids=["before the first session", "after it"])
def test_a_restored_group_outlives_every_key(found, tmp_path, is_older):
    backend, backup = found(), tmp_path / "s1.backup"
    if not is_older:
        use(backend)
    station_command("backup", backend.group.station("s1").directory, backup)
    use(backend)
    restore_station(backend, backup)
    station_command("keys", "rotate", backend.group.station("s1").directory, "--hosts")
    backend.credential.write_text(backend.group.admin.hosts.rekey(backend.name).credential)
    assert backend.command("--migrate") == (0, "")
    backend.bridge()


@pytest.mark.long
def test_a_schema_outlives_the_expiry_of_its_host_and_every_key(found):
    backend = found(LocalGroup(proxies=False, settings=SHORT_ABSENCE))
    use(backend)
    phone = backend.phone()
    until(lambda: phone.send(backend.name, "").wait(TIMEOUT_S) == "refused", "the host has expired")
    change_every_key(backend)
    backend.bridge()


@pytest.mark.long
def test_a_schema_outlives_its_stations(found, tmp_path):
    backend = found(cluster := Cluster(tmp_path / "group", 1, later=1, proxies=False))
    use(backend)
    first, second = cluster.stations[0], cluster.join(cluster.stations[0])
    cluster.start()
    cluster.wait_serving()
    station_command("stations", "retire", second.directory, first.id)
    first.wait_end()
    first.retired = True
    rekey(backend)
    assert backend.command("--migrate") == (0, "")
    use(backend)


@pytest.mark.long
def test_a_standby_with_an_older_credential_takes_over(found, tmp_path):
    backend = found()
    (older := tmp_path / "older.toml").touch(0o600)
    older.write_text(backend.credential.read_text())
    directory = backend.group.station("s1").directory
    station_command("keys", "rotate", directory, "--hosts")
    station_command("hosts", "refresh", directory, backend.credential)
    [station] = read_credential(backend.credential).stations
    record = partial(station_command, "config", "get", directory, "stations/s1")
    until(lambda: station.key in record(), "the station tells its hosts the new key")
    first = backend.bridge()
    standby = backend.bridge(credential=older, role="standby")
    exchange(backend, phone := backend.phone(), "one")
    first.kill()
    standby.wait_role("active")
    exchange(backend, phone, "two")


@pytest.mark.long
def test_a_session_that_cannot_be_checked_is_reported_as_a_lost_state(found, tmp_path):
    """The other group has grown since it issued the credential, so its station could be a restored one."""
    old = found(LocalGroup(proxies=False))
    for _ in range(10):  # more entries than the other group will have
        use(old)
    new = found(cluster := Cluster(tmp_path / "group", 1, later=1, proxies=False))
    cluster.join(cluster.stations[0])
    cluster.start()
    new.bridge(role=None)
    until(lambda: {"state_lost", "discontinuity"} <= {kind for kind, *_ in new.sql(NOTICES)}, "both notices")
