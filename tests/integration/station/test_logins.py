"""Logins that expire: `valid_until` is enforced or refused, a renewal writes nothing, and a lapse loses nothing."""

from __future__ import annotations

import json
import time
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest

from roamcast.mh_agent import Agent, generate_keys
from roamcast.middleware.model.host_frames import (
    PROTOCOL_VERSION,
    Detach,
    Hello,
    NoSession,
    Ping,
    Pong,
    Refused,
    Welcome,
)
from roamcast.mss_station import HostsShutOut, InvalidHosts, NewHost, UsageError
from roamcast.mss_station.cli import main
from roamcast.mss_station.system.files import read_station
from roamcast.mss_station.testing import LocalGroup
from roamcast.transport.identity.credential import load_credential, read_credential
from roamcast.transport.identity.passes import HEAD, terms_of
from roamcast.transport.sockets.agent import connect_host
from roamcast.transport.sockets.context import new_context
from roamcast.transport.wire.host import decode_down, encode_up
from tests.support.apis import LOGIN, ApiProcess
from tests.support.waiting import TIMEOUT_S, until

LOGINS = {"login-exempt": "@trusted"}
HOUR = 3600


def after(seconds: float) -> datetime:
    return datetime.now(UTC) + timedelta(seconds=seconds)


class Phone:
    def __init__(self, group: LocalGroup, name: str) -> None:
        self.group, self.name, self.keys = group, name, generate_keys()

    def credential(self, seconds: float, station: str = "s1") -> str:
        hosts = self.group.station(station).admin.hosts
        enrolment = hosts.enrol(self.name, public_key=self.keys.public, groups=["phones"], valid_until=after(seconds))
        return self.group.route(enrolment.credential)

    def login(self, seconds: float, station: str = "s1") -> bytes:
        return load_credential(self.credential(seconds, station), self.keys)[0].login

    def open(self, credential: str) -> Agent:
        return Agent(credential, secret_key=self.keys.secret, state=self.group.directory / f"{self.name}.state")


class Connection:
    """A client that writes its own frames to s1."""

    def __init__(self, phone: Phone) -> None:
        info = read_station(phone.group.station("s1").directory).info
        self.name, self.context = phone.name, new_context()
        key = load_credential(phone.group.admin.hosts.credential(phone.name), phone.keys)[0].stations[0].key
        self.socket, self.monitor = connect_host(self.context, info.hosts, phone.keys, key)

    def send(self, frame) -> None:
        self.socket.send(encode_up(frame))

    def next_of(self, *kinds):
        while self.socket.poll(TIMEOUT_S * 1000):
            if isinstance(frame := decode_down(self.socket.recv()), kinds):
                return frame
        raise TimeoutError

    def hello(self, login: bytes):
        self.send(Hello(PROTOCOL_VERSION, self.name, 7, False, 1, 1, 0, 0, 1, 240, login=login))
        return self.next_of(Welcome, Refused)

    def close(self) -> None:
        self.monitor.close()
        self.context.destroy(0)


@pytest.fixture(scope="module")
def group():
    with LocalGroup(3, hosts=["office"], topics=["news"], settings=LOGINS) as group:
        yield group


def texts(agent: Agent, count: int) -> list[str]:
    found = []
    while len(found) < count:
        agent.ack(event := agent.receive(TIMEOUT_S))
        found += [event.text] if hasattr(event, "text") else []
    return found


def test_a_lapsed_host_keeps_its_outbox_subscriptions_and_backlog(group):
    phone = Phone(group, "lapsing")
    credential = phone.credential(HOUR)
    group.admin.groups.add("backend", ["office"])
    group.sync()
    with group.agent("office") as office, phone.open(credential) as agent:
        assert agent.subscribe("news").wait(TIMEOUT_S) == "stored"
        agent.renew(phone.credential(4))
        until(lambda: agent.status["lapsed"], "the end of the login")
        unsent = agent.send("office", "from the field")
        for receipt in (office.send(phone.name, "direct"), office.publish("news", "published")):
            assert receipt.wait(TIMEOUT_S) == "stored"
        group.station("s1").kill()  # the station that has enrolled it
        assert unsent.wait(0) == "pending" and agent.status["state"] != "open"
        agent.renew(phone.credential(HOUR, "s2"))
        office.send(phone.name, "last")
        assert texts(agent, 3) == ["direct", "published", "last"]
        agent.send("office", "last")
        assert texts(office, 2) == ["from the field", "last"]
    group.start()


def test_only_an_unchanged_pass_for_its_own_key_admits_a_host(group):
    phone = Phone(group, "forger")
    own, foreign = phone.login(HOUR), Phone(group, "victim").login(HOUR)
    slot, issued, end = terms_of(own)
    longer, elsewhere = (HEAD.pack(*terms) + own[HEAD.size :] for terms in ((slot, issued, end + 1), (2, issued, end)))
    with closing(Connection(phone)) as connection:
        for login in (b"", own[:-1], foreign, longer, elsewhere):
            assert connection.hello(login).code == "lapsed"
        assert isinstance(connection.hello(own), Welcome)


def test_a_session_ends_with_its_pass_whatever_the_client_sends(group):
    phone = Phone(group, "clinging")
    foreign = Phone(group, "lender").login(HOUR)
    phone.login(HOUR)
    with closing(Connection(phone)) as connection:
        assert isinstance(connection.hello(short := phone.login(5)), Welcome)
        connection.send(Detach(99))  # the connection's layer forgets the session, but not the core
        connection.send(Ping(1, 0, login=foreign))
        connection.next_of(Pong)
        until(lambda: group.admin.hosts.status(phone.name).session != "attached", "the end of the session")
        assert time.time() >= terms_of(short).until
        connection.next_of(NoSession)
    with closing(Connection(phone)) as connection:
        assert "ended at" in connection.hello(short).text


def test_a_renewal_extends_the_session_and_writes_nothing(group):
    phone = Phone(group, "steady")
    with phone.open(phone.credential(HOUR)) as agent:
        until(lambda: agent.status["state"] == "open", "a session")
        group.sync()
        before, epoch = [station.admin.config.list("") for station in group.stations], agent.status["epoch"]
        long, short = phone.credential(HOUR, "s3"), phone.credential(4, "s2")
        agent.renew(short)
        agent.renew(long)
        time.sleep(6)
        assert (agent.status["state"], agent.status["epoch"]) == ("open", epoch)
    for station, entries in zip(group.stations, before, strict=True):
        assert all(entry.key.startswith("logs/") for entry in station.admin.config.list("") if entry not in entries)


def test_a_pass_ends_with_the_keys_of_its_signer(group):
    phone = Phone(group, "rotated")
    phone.login(HOUR)
    old, kept = phone.login(HOUR, "s3"), phone.login(HOUR, "s2")
    assert main(["keys", "rotate", str(group.station("s3").directory)]) == 0
    until(lambda: len((record := group.admin.config.get("stations/s3").value)["signing"]) > len(record["keys"]), "keys")
    for login, answer in ((old, Refused), (kept, Welcome)):
        with closing(Connection(phone)) as connection:
            assert isinstance(connection.hello(login), answer)
    phone = Phone(group, "later")
    phone.login(HOUR)
    with closing(Connection(phone)) as connection:
        assert isinstance(connection.hello(phone.login(HOUR, "s3")), Welcome)


def test_the_http_api_enforces_or_refuses_valid_until(group):
    with closing(ApiProcess(group.directory, group.station("s1").directory)) as api:
        api.wait_for("started")
        keys = generate_keys()
        host = {"name": "rider", "public_key": keys.public, "groups": ["riders"]}
        for value, cause in (
            (None, "needs valid_until"),
            ("2020-01-01T00:00:00Z", "has passed"),
            ("2999-01-01T00:00:00", "offset from UTC"),
            ("2999-01-01", "offset from UTC"),
            ("", "offset from UTC"),
            (32_472_144_000, "valid_until"),
        ):
            answer = api.ask("POST", "/v1/hosts", host | {"valid_until": value}, LOGIN)
            assert answer.status_code == 422 and cause in answer.text, answer.text
        assert api.ask("GET", "/v1/hosts/rider").status_code == 404
        for text in ("2999-01-01T00:00:00Z", "2999-01-01t01:30:00.999999999+01:30", " 2999-01-01 00:00:00z"):
            credential = api.ok("POST", "/v1/hosts", host | {"valid_until": text}, LOGIN)["credential"]
            assert terms_of(load_credential(credential, keys)[0].login).until == 32_472_144_000
        assert api.ask("POST", "/v1/hosts", host, LOGIN).status_code == 422

        rekey = {"public_key": (keys := generate_keys()).public}
        assert api.ask("POST", "/v1/hosts/rider/rekey", rekey, LOGIN).status_code == 422
        answer = api.ok("POST", "/v1/hosts/rider/rekey", rekey | {"valid_until": "2999-01-01T00:00:00Z"}, LOGIN)
        assert load_credential(answer["credential"], keys)[0].login

        answer = api.ask("PUT", "/v1/settings/login-exempt", {"value": "nobody"})
        assert answer.status_code == 422 and "office" in answer.text
        api.ok("PUT", "/v1/settings/login-exempt", {"value": "nobody", "confirm": True})
        api.ok("PUT", "/v1/settings/login-exempt", {"value": "@trusted"})


@pytest.mark.quick
def test_a_time_that_would_not_be_enforced_is_refused(tmp_path):
    with closing(LocalGroup(1, hosts=["office"])) as group:  # the station is stopped
        hosts = group.admin.hosts
        with pytest.raises(UsageError, match=r"not be enforced.*login-exempt has \*"):
            hosts.enrol("ann", groups=["phones"], valid_until=after(HOUR), out=tmp_path / "ann.toml")
        group.admin.settings.set("login-exempt", "@trusted")
        with pytest.raises(UsageError, match="login-exempt has @trusted"):
            hosts.enrol("ann", auto_trust=True, valid_until=after(HOUR))
        with pytest.raises(UsageError, match="login-exempt has @trusted"):
            hosts.rekey("office", valid_until=after(HOUR))
        with pytest.raises(UsageError, match="offset from UTC"):
            hosts.enrol("ann", valid_until=datetime(2999, 1, 1))
        with pytest.raises(InvalidHosts, match="item 2: host 'bob' needs valid_until"):
            hosts.enrol_many([NewHost("ann", groups=["trusted"]), NewHost("bob")], tmp_path / "many")
        assert [host.name for host in hosts.list()] == ["office"] and not list(tmp_path.rglob("*.toml"))
        assert "no longer expires" in group.admin.groups.add("trusted", ["ann"]).warnings[0]
        assert not group.admin.groups.add("crew", ["ann"]).warnings
        assert hosts.get("office").public_key == read_credential(group.credential("office")).keys.public


@pytest.mark.quick
def test_the_command_renews_the_pass_in_a_file_and_a_refresh_keeps_it(tmp_path, capsys):
    with closing(LocalGroup(1, settings=LOGINS)) as group:
        directory, file = str(group.stations[0].directory), tmp_path / "ann.toml"
        enrol = ["hosts", "enrol", directory, "ann", "--out", str(file)]
        assert main([*enrol, "--groups=phones"]) == 2 and not file.exists()
        credentials = []
        for year, groups in ((2998, ["--groups=phones"]), (2999, [])):
            assert main([*enrol, *groups, "--valid-until", f"{year}-01-01T00:00:00Z"]) == 0
            credentials.append(read_credential(file))
        assert "trusted" not in capsys.readouterr().err
        assert main(["hosts", "refresh", directory, str(file)]) == 0
        first, second = credentials
        assert first.keys == second.keys and read_credential(file).login == second.login
        again = [*enrol[:-1], str(tmp_path / "new.toml"), f"--public-key={first.keys.public}"]
        assert main([*again, "--valid-until", "2999-01-01T00:00:00Z"]) == 0
        assert read_credential(tmp_path / "new.toml", first.keys).login
        assert terms_of(first.login).until < terms_of(second.login).until == 32_472_144_000


def test_turning_logins_on_first_names_the_hosts_and_then_ends_their_sessions(capsys):
    with LocalGroup(1, hosts=["office"]) as group:
        phones = [f"phone-{number:02}" for number in range(25)]
        group.enrol(phones, groups=["phones"])
        group.enrol(["worker", "gone"], groups=[])
        group.admin.hosts.revoke("gone")
        office, phone = group.agent("office"), group.agent(phones[0])
        with pytest.raises(HostsShutOut, match=r"26 hosts.*in no host group: worker; in @phones: phone-00") as refusal:
            group.admin.settings.set("login-exempt", "@trusted")
        assert refusal.value.names == ("worker", *phones)
        command = ["config", "set", str(group.stations[0].directory), "settings/login-exempt", "@trusted", "worker"]
        assert main([*command, "--json"]) == 2
        assert json.loads(capsys.readouterr().out) == {"shut_out": phones}
        assert not group.admin.settings.get("login-exempt").is_set

        assert main([*command, "--confirm"]) == 0
        until(lambda: phone.status["lapsed"], "the end of the session")
        assert "credential has none" in phone.status["problem"]
        assert "login_missing: host 'phone-00'" in group.stations[0].output()
        assert [group.admin.hosts.status(name).needs_login for name in (phones[0], "office")] == [True, False]
        assert office.send(phones[0], "kept").wait(TIMEOUT_S) == "stored" and office.status["epoch"] == 1
        group.admin.settings.reset("login-exempt")
        phone.network_changed()
        assert texts(phone, 1) == ["kept"]
