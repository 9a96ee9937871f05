"""`mss-station up` with real APIs: any start order, kills at every step, and lost volumes."""

from __future__ import annotations

import itertools
import shutil
import signal
from collections.abc import Iterator
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

import pytest

from examples.support.ports import free_port, is_listening
from roamcast.mh_agent import Agent
from roamcast.mss_station import Admin
from roamcast.mss_station.cli import main
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.system.files import read_station
from tests.support.apis import ADMIN, LOGIN, ApiProcess, Command, write_tokens
from tests.support.dying import die_at
from tests.support.fetching import fetch
from tests.support.forking import run_forked
from tests.support.starting import die_at_step, hurry
from tests.support.waiting import TIMEOUT_S, until

IDS = ("s1", "s2", "s3")


class Site:
    """Three directories, each with its API, and the stations that a test starts in them."""

    def __init__(self, home: Path, stack: ExitStack) -> None:
        self.home = home
        self.apis = {id: stack.enter_context(closing(ApiProcess(home, home / id))) for id in IDS}
        self.ports = {id: {role: free_port() for role in ("HOSTS", "STATIONS", "HTTP")} for id in IDS}
        self.stations: dict[str, Command] = {}
        self._runs = itertools.count()
        for api in self.apis.values():
            api.wait_for("started")

    def up(self, id: str, *arguments: object, peers=IDS, prepare=hurry, **variables: str) -> Command:
        variables = {
            "ID": id,
            "GROUP": "fleet",
            "PEERS": ", ".join(self.apis[peer].url for peer in peers),
            "TOKEN_FILE": str(self.apis[id].token_file),
            "SETTINGS": "away-max=14d presence=on",
            **{role: f"127.0.0.1:{port}" for role, port in self.ports[id].items()},
            **variables,
        }
        variables = {f"ROAMCAST_{name}": value for name, value in variables.items()}
        log = self.home / f"{id}-{next(self._runs)}.log"
        self.stations[id] = Command(log, "up", self.home / id, *arguments, variables=variables, prepare=prepare)
        return self.stations[id]

    def is_ready(self, id: str) -> bool:
        if not (self.home / id / "station.toml").exists():
            return False
        return self.apis[id].ask("GET", "/readyz").is_success

    def await_group(self, *ids: str) -> None:
        """Wait until these stations are ready, and each knows exactly these active stations."""

        def is_formed() -> bool:
            for id in ids:
                state = self.apis[id[:2]].ok("GET", "/v1/directory")
                active = {station["id"] for station in state["stations"] if station["state"] == "active"}
                if active != set(ids) or not self.is_ready(id[:2]):
                    return False
            return True

        try:
            until(is_formed, f"a group of {ids}", 2 * TIMEOUT_S)
        except AssertionError as error:
            raise AssertionError("\n".join([str(error), *(each.output() for each in self.stations.values())])) from None

    def wipe(self, id: str) -> None:
        if id in self.stations:
            self.stations.pop(id).close()
        shutil.rmtree(self.home / id, ignore_errors=True)


@pytest.fixture(scope="module")
def shared_site(tmp_path_factory) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(tmp_path_factory.mktemp("up"), stack)


@pytest.fixture
def site(shared_site) -> Iterator[Site]:
    yield shared_site
    for id in IDS:
        shared_site.wipe(id)
    for log in shared_site.home.glob("*.log"):
        assert not [text for text in ("Traceback", ADMIN, "rci1.") if text in log.read_text()], log.read_text()


def test_a_group_forms_in_any_order_and_outlives_its_first_volume(site, tmp_path):
    site.up("s3").wait_for(f"{site.apis['s2'].url} cannot tell yet")
    site.up("s1").wait_for("a group is founded only when every peer reports an empty directory")
    probe = partial(fetch, site.ports["s3"]["HTTP"])
    assert (probe("/healthz").status, probe("/readyz").status) == (200, 503)
    assert "cannot tell yet" in probe("/readyz").text
    assert site.stations["s3"].stop() == 0
    site.up("s2")
    site.up("s3")
    site.await_group(*IDS)
    assert [id for id in IDS if "founded:" in site.stations[id].output()] == ["s1"]
    admin = Admin(site.home / "s3")
    assert [admin.settings.get(name).text for name in ("failover", "away-max")] == ["on", "14d"]
    for name in ("ada", "bob"):
        admin.hosts.enrol(name, out=tmp_path / f"{name}.toml", groups=["trusted"])
    admin.sync(TIMEOUT_S)
    with Agent(tmp_path / "ada.toml") as ada:
        assert ada.send("bob", "before").wait(TIMEOUT_S) == "stored"

    # The first station returns with an empty volume while its peers are down: first with their APIs, then without.
    for id in ("s2", "s3"):
        site.stations[id].close()
    site.wipe("s1")
    site.up("s1").wait_for("none of its stations is up")
    for id in ("s2", "s3"):
        site.apis[id].process.send_signal(signal.SIGSTOP)
    try:
        site.stations["s1"].wait_for(f"{site.apis['s3'].url} does not answer (timed out)")
        for id in ("s2", "s3"):  # members need no API
            site.up(id, TOKEN_FILE="missing")
        until(lambda: admin.health().ready, "the peers to resume")
    finally:
        for id in ("s2", "s3"):
            site.apis[id].process.send_signal(signal.SIGCONT)
    site.stations["s1"].wait_for("retire DIR s1 --lost")
    assert [file.name for file in (site.home / "s1").iterdir()] == ["waiting.json"]
    site.apis["s2"].ok("GET", "/v1/hosts/ada")
    assert {each["state"] for each in site.apis["s2"].ok("GET", "/v1/directory")["stations"]} == {"active"}

    assert run_forked("mss-station", "stations", "retire", site.home / "s2", "s1", "--lost").returncode == 0
    site.await_group("s1.2", "s2", "s3")
    with Agent(tmp_path / "bob.toml") as bob:
        until(lambda: getattr(bob.receive(1), "text", "") == "before", "the earlier message")

    # The replacement resumes under the configured id, at a changed address.
    assert site.stations["s1"].stop() == 0
    address = f"tcp://127.0.0.1:{free_port()}"
    site.up("s1", HOSTS=address, SETTINGS="away-max=1d").wait_for("setting_differs: away-max is 14d")
    until(lambda: address in site.apis["s2"].ok("GET", "/v1/hosts/bob/credential")["credential"], "the new address")


def test_a_group_is_founded_with_a_profile_and_later_differences_are_reported(site):
    options = {"peers": ["s1", "s2"], "PROFILE": "open-signup"}
    for id in ("s1", "s2"):
        site.up(id, **options, SETTINGS="sender-rate=5")
    site.await_group("s1", "s2")
    settings = Admin(site.home / "s2").settings
    assert [settings.get(name).text for name in ("topic-default", "sender-rate")] == ["@backend", "5"]

    assert site.stations["s1"].stop() == 0
    site.up("s1", **options, SETTINGS="away-max=720h presence=on").wait_for("settings/presence on")
    reported = [line.partition("setting_differs: ")[2] for line in site.stations["s1"].output().splitlines()]
    assert [line.partition(";")[0] for line in reported if line] == [
        "sender-rate is 5, but the options of `up` have 20",
        "presence is off, but the options of `up` have on",
    ]
    assert "setting_differs" not in site.stations["s2"].output(), "a new station first awaits the configuration"


@pytest.mark.long
@pytest.mark.full("retired")
@pytest.mark.parametrize("is_lost", [False, True], ids=["retired", "lost"])
def test_a_former_member_waits_and_joins_again_with_an_empty_volume(site, is_lost):
    up = partial(site.up, peers=IDS[:2])
    up("s1")
    second = up("s2")
    site.await_group("s1", "s2")
    if is_lost:
        second.close()
        until(lambda: Admin(site.home / "s1").health().problems, "s1 to miss s2")
    done = run_forked("mss-station", "stations", "retire", site.home / "s1", "s2", *["--lost"] * is_lost)
    assert done.returncode == 0, done.stderr
    assert (up("s2") if is_lost else second).process.wait(TIMEOUT_S) == (3 if is_lost else 0)

    up("s2").wait_for("waiting: s2 is no longer a member")
    probe = partial(fetch, site.ports["s2"]["HTTP"])
    until(lambda: is_listening(site.ports["s2"]["HTTP"]), "the probes")
    assert probe("/healthz").status == 200 and "as s2.2, start it with an empty volume" in probe("/readyz").text
    assert site.stations["s2"].stop() == 0
    site.wipe("s2")
    up("s2")
    site.await_group("s1", "s2.2")


def test_the_files_of_a_running_restore_are_not_taken_for_a_wrong_mount(site, tmp_path):
    site.up("s1", peers=["s1"])
    site.await_group("s1")
    shutil.copy(site.home / "s1/station.toml", tmp_path / "copy.toml")
    site.wipe("s1")
    (site.home / "s1/restoring").mkdir(parents=True)
    shutil.copy(tmp_path / "copy.toml", site.home / "s1/restoring/station.toml")
    site.up("s1", "--join-only", peers=["s1"]).wait_for("--join-only is set")


def test_a_backup_can_be_restored_into_the_waiting_station(site, tmp_path):
    for id in IDS[:2]:
        site.up(id, peers=IDS[:2])
    site.await_group("s1", "s2")
    assert run_forked("mss-station", "backup", site.home / "s2", tmp_path / "backup").returncode == 0
    site.wipe("s2")
    site.up("s2", peers=IDS[:2]).wait_for("restore its backup here")
    until(lambda: Admin(site.home / "s1").health().problems, "s1 to miss s2")
    done = run_forked("mss-station", "restore", tmp_path / "backup", site.home / "s2")
    assert done.returncode == 0, done.stderr
    site.await_group("s1", "s2.2")


def is_killed(site: Site, id: str, count: int, peers) -> bool:
    """Start a station that dies at its `count`-th step. Return False if it has started before that."""
    station = site.up(id, peers=peers, prepare=partial(die_at_step, count))
    until(lambda: station.process.poll() is not None or "starting:" in station.output(), "a crash or a start")
    has_started = "starting:" in station.output()
    assert has_started or station.process.poll() == -signal.SIGKILL, station.output()
    station.close()
    return not has_started


def test_founding_survives_a_kill_at_every_step(site):
    for count in itertools.count(1):
        site.wipe("s1")
        if not is_killed(site, "s1", count, ["s1"]):
            break
        site.up("s1", peers=["s1"])
        site.await_group("s1")
        assert Admin(site.home / "s1").settings.get("presence").text == "on"
        assert not {"founding", "founded", "waiting.json"} & {file.name for file in (site.home / "s1").iterdir()}
    assert count > 10


@pytest.mark.long
def test_joining_survives_a_kill_at_every_step(site):
    for count in itertools.count(1):
        for id in IDS[:2]:
            site.wipe(id)
        site.up("s1", peers=["s1"])
        site.await_group("s1")
        if not is_killed(site, "s2", count, IDS[:2]):
            break
        site.up("s2", peers=IDS[:2])
        site.await_group("s1", "s2")
        assert not (site.home / "s2/invitation").exists()
    assert count > 6


def test_a_join_that_has_lost_its_whole_group_starts_again(site):
    site.up("s1", peers=["s1"])
    site.await_group("s1")
    assert site.up("s2", peers=IDS[:2], prepare=partial(die_at, "filled")).process.wait(TIMEOUT_S) == -signal.SIGKILL
    site.wipe("s1")
    site.up("s1", peers=IDS[:2]).wait_for("s2 is joining a group")
    site.up("s2", peers=IDS[:2])
    site.await_group("s1", "s2")


def test_a_directory_that_is_not_this_stations_is_left_alone(site):
    site.up("s1", peers=["s1"], JOIN_ONLY=" Yes ").wait_for("--join-only is set")
    site.stations["s1"].close()
    site.up("s1", peers=["s1"])
    site.await_group("s1")
    assert site.stations["s1"].stop() == 0
    before = read_station(site.home / "s1")
    for variables in ({"ID": "s2"}, {"GROUP": "other"}):
        station = site.up("s1", **variables, HOSTS=f"127.0.0.1:{free_port()}")
        assert station.process.wait(TIMEOUT_S) == 2
        assert "holds station s1 of group fleet" in station.output()
    assert read_station(site.home / "s1") == before
    (site.home / "s1/station.toml").unlink()
    assert site.up("s1", peers=["s1"]).process.wait(TIMEOUT_S) == 3
    assert "has a store but no station.toml" in site.stations["s1"].output()
    assert site.apis["s1"].ok("GET", "/v1/directory")["state"] == "unknown"


def test_a_station_that_is_misplaced_or_incomplete_is_neither_overwritten_nor_taken_for_empty(site):
    directory, aside = site.home / "s1", site.home / "aside"

    def content() -> dict[Path, bytes]:
        return {
            file: file.read_bytes()
            for file in directory.rglob("*")
            if file.is_file() and file.name not in ("waiting.json", "lock")
        }

    def assert_refused(reason: str) -> None:
        before, station = content(), site.up("s1", peers=["s1"])
        station.wait_for(reason)
        assert station.process.wait(TIMEOUT_S) in (2, 3)
        assert before.items() <= content().items()

    def found() -> None:
        site.up("s1", peers=["s1"])
        site.await_group("s1")
        assert site.stations["s1"].stop() == 0

    found()
    directory.rename(aside)
    site.up("s1", peers=["s1"], JOIN_ONLY="on").wait_for("--join-only is set")
    site.stations["s1"].close()
    shutil.copy(aside / STORE_NAME, directory)  # a copy by hand, which has not reached station.toml
    assert site.apis["s1"].ok("GET", "/v1/directory")["state"] == "unknown"

    (directory / STORE_NAME).unlink()
    aside.rename(directory / "station")  # the volume is mounted one level too deep
    assert_refused(f"its station is in {directory / 'station'}")
    assert site.apis["s1"].ok("GET", "/v1/directory")["state"] == "unknown"

    (directory / "station").rename(aside)
    found()
    aside.rename(directory / "founded")  # a station was put here after a founding had been killed
    assert_refused("an unfinished founding")


@pytest.mark.parametrize(
    ("variables", "reason"),
    [
        ({"GROUP": " ", "PEERS": ""}, "--group or ROAMCAST_GROUP, --peers or ROAMCAST_PEERS"),
        ({"PEERS": "s1:8081"}, "the URL of a station's API"),
        ({"PEERS": ","}, "the URL of a station's API"),
        ({"HOSTS": "{id}"}, "hosts 's1' must be"),
        ({"ID": "s1.2"}, "the id of a replacement"),
        ({"HTTP": "nowhere"}, "ROAMCAST_HTTP"),
        ({"LOG_LEVEL": "loud"}, "ROAMCAST_LOG_LEVEL"),
        ({"JOIN_ONLY": "perhaps"}, "ROAMCAST_JOIN_ONLY must be on or off"),
        ({"SETTINGS": "awaymax=1d"}, "away-max"),
        ({"SETTINGS": "away-max=soon"}, "away-max must be"),
        ({"SETTINGS": "away-max 1d"}, "NAME=VALUE"),
        ({"CA_FILE": "missing.pem"}, "missing.pem must be a readable certificate"),
    ],
    ids=str,
)
def test_a_wrong_variable_is_named(site, variables, reason):
    station = site.up("s1", **variables)
    assert station.process.wait(TIMEOUT_S) == 2
    assert reason in station.output()


def test_a_wrong_token_is_named(site, tmp_path):
    file = write_tokens(tmp_path / "tokens", LOGIN)
    site.up("s1", "--token-file", file).wait_for("refuses the token")  # the option wins over the variable


@pytest.mark.parametrize("settings", ["failover=off", "lean-bodies=1000", "away-max"])
def test_a_wrong_setting_in_the_environment_names_its_variable(settings, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("ROAMCAST_SETTINGS", settings)
    options = "--id s1 --group g --hosts 127.0.0.1:1 --stations 127.0.0.1:2 --peers http://127.0.0.1:3 --token-file t"
    assert main(["up", str(tmp_path / "s1"), *options.split()]) == 2
    assert "ROAMCAST_SETTINGS: " in capsys.readouterr().err
