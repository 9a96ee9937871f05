"""The files of `examples/teams` give every device the right messages and the right state, whatever fails."""

from __future__ import annotations

import json
import random
import signal
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import psycopg
import pytest

from roamcast.mh_agent import Discontinuity, StateLost
from tests.integration.bridge.recovery import back_up, restore
from tests.integration.bridge.teams import EXAMPLE, Phone, run_teams
from tests.support.waiting import TIMEOUT_S, until
from tests.tiers import sample_size

TEAMS = ("north", "south")
USERS = ("ada", "bob", "cy")
WRITERS = 4
STEPS = sample_size(full=25, long=150)
"""The transactions of each writer before the kill, and again after it."""
LARGE = "x" * 60_000
KILLED_AT_PAGE = """
import json, os, signal, sys
sys.path.insert(0, {folder!r})
import device
def apply_page(db, page, apply=device.apply_page):
    apply(db, page)
    if page["page"] == {page}:
        os.kill(os.getpid(), signal.SIGKILL)
device.apply_page = apply_page
device.main(*sys.argv[1:])
"""


@pytest.fixture(scope="module")
def teams(postgres, tmp_path_factory):
    with run_teams(3, postgres.create_database(), tmp_path_factory.mktemp("teams")) as teams:
        yield teams


def write(url, rng, hosts):
    """Make random changes. Each is logged while its locks are held, so the log has the order of the locks."""
    with psycopg.connect(url) as db:
        for _ in range(STEPS):
            team, user, word = rng.choice(TEAMS), rng.choice(USERS), f"{rng.getrandbits(64):x}"
            host = rng.choice([host for host in hosts if host.startswith(user)])
            function, *values = rng.choice(
                [
                    *[("send", team, f"{team} {word}")] * 4,
                    *[("put", team, rng.choice("abcde"), json.dumps(rng.choice([word, word, None])))] * 4,
                    *[("add_member", team, user), ("remove_member", team, user), ("add_device", user, host)] * 2,
                    ("remove_device", user, f"{user}-spare"),
                ]
            )
            db.execute(f"SELECT teams.{function}({', '.join(['%s'] * len(values))})", values)
            time.sleep(rng.random() / 200)  # lets other writers meet the open transaction
            db.execute("INSERT INTO log (call) VALUES (%s)", [[function, *values]])
            db.commit()


def replay(log):
    """Return the texts that each host is to get from each team, and each team's items by version."""
    members, owners, texts = set(), {}, defaultdict(list)
    history = {team: [{}] for team in TEAMS}
    for (call,) in log:
        match call:
            case "add_member", team, user:
                members.add((team, user))
            case "remove_member", team, user:
                members.discard((team, user))
            case "add_device", user, host:
                owners[host] = user
            case "remove_device", _, host:
                owners.pop(host, None)
            case "send", team, text:
                for host in (host for host, user in owners.items() if (team, user) in members):
                    texts[host, team].append(text)
            case "put", team, key, value:
                items = history[team][-1] | {key: json.loads(value)}
                history[team].append({key: value for key, value in items.items() if value is not None})
    return texts, history


def test_concurrent_writers_and_a_killed_station_leave_every_device_right(teams, seed):
    rng = random.Random(seed)
    hosts = [f"{user}-{kind}" for user in USERS for kind in ("attached", "offline", "unused", "spare")]
    teams.group.enrol(hosts, groups=["phones"])
    teams.sql("CREATE TABLE log (n serial, call text[]); INSERT INTO teams.teams VALUES ('north'), ('south')")
    phones = [Phone(teams, host) for host in hosts]
    for host in hosts[1::4]:
        teams.group.agent(host).close()
    station = teams.group.station(teams.active.output().rpartition("at the station ")[2].split()[0])

    with ExitStack() as running, ThreadPoolExecutor(WRITERS) as pool:
        for phone in phones[::4]:
            running.enter_context(phone)
        jobs = [pool.submit(write, teams.url, random.Random(rng.random()), hosts) for _ in range(2 * WRITERS)]
        jobs[0].result()
        station.kill()
        for job in jobs:
            job.result()
        teams.sql("SELECT roamcast.send_each(%s, 'end')", hosts)
        until(lambda: all("end" in phone.texts() for phone in phones[::4]), "the attached devices have everything")
        teams.group.start()
        for phone in set(phones) - set(phones[::4]):
            running.enter_context(phone)
        until(lambda: all("end" in phone.texts() for phone in phones), "all devices have everything")

    texts, history = replay(teams.sql("SELECT call FROM log ORDER BY n"))
    assert sum(map(len, texts.values())) > STEPS and min(map(len, history.values())) > STEPS // 2
    for phone in phones:
        for team in TEAMS:
            assert [text for text in phone.texts() if text.startswith(team)] == texts[phone.name, team], phone.name
        for copy in phone.copies:
            assert all(items == history[team][version] for team, (version, items) in copy.items()), phone.name
        if teams.sql("SELECT 1 FROM teams.devices WHERE host = %s", phone.name):
            assert phone.copies[-1] == teams.state_for(phone.name), phone.name
        assert (teams.requests_of(phone.name), teams.rows_for(phone.name, "probe")) == (0, []), "it needs no repair"


def test_an_app_that_is_killed_between_pages_keeps_its_former_state(teams):
    with (phone := teams.set_up("killed")):
        phone.wait_current()
    before = teams.state_for("killed")
    teams.call("request_snapshot", "killed")
    until(lambda: teams.rows_for("killed", "probe"), "the device is behind")
    for key in "abcd":
        teams.put("killed", key, LARGE)
    teams.put("killed", "first", None)
    for page in ("2", "page['pages']"):
        program = KILLED_AT_PAGE.format(folder=str(EXAMPLE), page=page)
        assert phone.run_program("-c", program).wait(TIMEOUT_S) == -signal.SIGKILL
        assert phone.saved() == (before, True)
    assert len(teams.rows_for("killed", "page")) >= 5
    process = phone.run_program()
    phone.wait_current()
    process.kill()


def test_a_device_that_is_restored_from_a_backup_gets_the_current_state(teams):
    with (phone := teams.set_up("restored")):
        phone.wait_current()
    backup = phone.file.read_bytes()
    teams.put("restored", "second", 2)
    teams.sql("SELECT roamcast.send('restored', 'marker', confirm => true)")
    with phone:
        teams.rows(1, "SELECT 1 FROM roamcast.outbox WHERE recipient = 'restored' AND outcome = 'delivered'")
    phone.file.write_bytes(backup)
    teams.group.credential("restored").with_suffix(".state").unlink()
    with phone:
        until(lambda: len(teams.rows_for("restored", "page")) == 2, "a new snapshot is sent")
        phone.wait_current()
    assert any(isinstance(event, StateLost) for event in phone.events)
    assert phone.copies[-1] == {"restored": (2, {"first": 1, "second": 2})}


def test_a_device_whose_backlog_was_full_gets_the_current_state_without_asking(teams):
    with (phone := teams.set_up("full")):
        phone.wait_current()
    teams.sql("INSERT INTO teams.teams VALUES ('former'); SELECT teams.add_member('former', 'full')")
    teams.worker.kill()  # the refusals must outlast the worker and the outbox rows

    def fill():
        teams.sql("SELECT teams.send('full', %s) FROM generate_series(1, 4)", LARGE)
        teams.outcomes()
        return teams.sql("SELECT 1 FROM roamcast.outbox WHERE recipient = 'full' AND state = 'refused'")

    until(fill, "the backlog is full")
    teams.put("full", "second", 2)
    teams.call("remove_member", "former", "full")
    teams.outcomes()
    assert teams.rows_for("full", "change") == teams.rows_for("full", "leave") == ["refused"]
    teams.sql("DELETE FROM roamcast.outbox WHERE recipient = 'full'")
    teams.start_worker()
    until(lambda: teams.rows_for("full", "probe")[:1] == ["refused"], "the first probe is refused")
    until(lambda: teams.sql("SELECT 1 FROM teams.devices WHERE host = 'full' AND probe IS NULL"), "that is noted")
    assert teams.sql("SELECT tries_left FROM teams.devices WHERE host = 'full'") == [(8,)]
    assert teams.rows_for("full", "page") == []
    with phone:
        until(lambda: teams.skip_pause("full") or teams.rows_for("full", "page"), "a snapshot is sent")
        phone.wait_current()
    assert "former" in phone.copies[-3] and phone.copies[-1] == {"full": (2, {"first": 1, "second": 2})}
    assert teams.requests_of("full") == 0


def test_a_device_that_asks_without_reading_gets_one_probe_and_then_only_its_own_teams(teams):
    phone = teams.set_up("greedy")
    teams.sql("INSERT INTO teams.teams VALUES ('secret'); SELECT teams.put('secret', 'code', '1234')")
    teams.group.enrol("stranger", groups=["phones"])
    for host in ("greedy", "stranger"):
        with teams.group.agent(host) as agent:
            agent.send_many("backend", ["secret"] * 20, headers={"teams": "request", "team": "secret"})
    until(lambda: teams.requests_of("greedy") == teams.requests_of("stranger") == 20, "the requests are handled")
    teams.skip_pause("greedy")
    until(lambda: not teams.sql("SELECT 1 FROM teams.reports"), "the repair has seen them")
    assert (len(teams.rows_for("greedy", "probe")), len(teams.rows_for("greedy", "page"))) == (1, 1)
    with phone:
        until(lambda: len(phone.events) == 3, "the probe has brought a snapshot")
    assert phone.copies[-1] == {"greedy": (1, {"first": 1})}
    assert (
        teams.sql("SELECT 1 FROM roamcast.outbox WHERE recipient = 'stranger' OR position('secret' IN body) > 0") == []
    )


@pytest.mark.long
def test_the_probes_for_an_expired_device_end_and_it_gets_the_state_on_its_return(teams):
    with (phone := teams.set_up("expired")):
        phone.wait_current()
    teams.put("expired", "discarded", 2)
    teams.outcomes()
    teams.group.admin.hosts.expire("expired")
    until(lambda: teams.put("expired", "refused", 3) or "refused" in teams.rows_for("expired", "change"), "a refusal")
    until(lambda: teams.has_given_up("expired"), "the tries are used up")
    assert teams.rows_for("expired", "probe") == ["refused"] * 8
    with phone:
        phone.wait_current()
    assert any(isinstance(event, Discontinuity) for event in phone.events)


@pytest.mark.long
def test_a_snapshot_that_is_always_refused_ends_and_the_next_start_of_the_app_gets_it(database, tmp_path):
    with run_teams(1, database, tmp_path) as teams:
        teams.group.admin.settings.set("message-bytes-max", "32KiB")
        with (phone := teams.set_up("large")):
            phone.wait_current()
            before = phone.copies[-1]
            for key, value in (("a", LARGE), ("b", LARGE), ("c", LARGE), ("d", "x" * 15_000)):
                teams.put("large", key, value)
            until(lambda: teams.has_given_up("large"), "the tries are used up")
        assert set(teams.rows_for("large", "page")[1:]) == {"refused", "stored"}
        assert len(teams.rows_for("large", "probe")) in (8, 9), "the gap may have made the device ask once"
        assert phone.saved() == (before, True)
        teams.group.admin.settings.set("message-bytes-max", "256KiB")
        phone.run_program()
        phone.wait_current()


@pytest.mark.long
def test_the_devices_follow_a_database_that_is_restored(database, tmp_path):
    with run_teams(1, database, tmp_path) as teams, teams.set_up("ahead") as phone:
        phone.wait_current()
        backup = back_up(teams)
        teams.put("ahead", "forgotten", 2)
        phone.wait_current()
        teams.worker.kill()
        assert teams.active.stop() == 0
        restore(teams, backup)
        teams.bridge()
        teams.start_worker()
        phone.wait_current()
        assert phone.saved() == ({"ahead": (1, {"first": 1})}, False)
