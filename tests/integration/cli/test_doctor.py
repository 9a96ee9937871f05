"""`mss-station doctor`. Each test runs the commands that it prints, and sees the finding disappear."""

from __future__ import annotations

import json
import os
import resource
import shlex
import subprocess
import sys
import threading
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path

import psycopg
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from examples.support.debian_packages import environment_for
from examples.support.ports import free_port
from examples.support.postgres import PASSWORD, Postgres
from roamcast.middleware.model.settings import MIB
from roamcast.mss_station import Station
from roamcast.mss_station.admin.api import Admin
from roamcast.mss_station.cli import main
from roamcast.mss_station.requests import status
from roamcast.mss_station.setup.tokens import read_tokens
from roamcast.mss_station.testing import LocalGroup
from tests.support.bridges import BridgeProcess
from tests.support.databases import new_server
from tests.support.forking import run_forked
from tests.support.tools import find_tool, lacking
from tests.support.waiting import TIMEOUT_S, until

SECRETS = [letter * 32 for letter in "abc"]


class Doctor:
    def __init__(self, path, capsys):
        self.path, self.capsys, self.admin = path, capsys, Admin(path)
        self.options = []
        self.environment = dict(os.environ)

    def run(self, *options):
        self.capsys.readouterr()
        code = main(["doctor", *map(str, [self.path, *self.options, *options])])
        output = "".join(self.capsys.readouterr())
        assert not any(secret in output for secret in [*SECRETS, PASSWORD])
        return code, output

    def findings(self):
        code, output = self.run("--json")
        report = json.loads(output)
        assert (code, report["ok"]) == ((1, False) if report["findings"] else (0, True))
        return report["findings"]

    def checks(self):
        return [each["check"] for each in self.findings()]

    def advice(self):
        return [each["check"] for each in json.loads(self.run("--json")[1])["advice"]]

    def run_fixes(self):
        for command in [line.strip() for line in self.run()[1].splitlines() if line.startswith("    ")]:
            if command.startswith("mss-station ") and "$" not in command:
                assert main(shlex.split(command)[1:]) == 0, command
            else:
                typed = f"{PASSWORD}\n".encode() * 2
                options = {"env": self.environment, "cwd": self.path.parent, "start_new_session": True}
                subprocess.run(command, shell=True, check=True, input=typed, timeout=TIMEOUT_S, **options)

    def cure(self, *checks):
        assert self.checks() == list(checks)
        self.run_fixes()
        until(lambda: not self.checks(), "the findings are gone")

    def use_database(self, url, admin_url):
        self.options += ["--database", url]
        path = f"{Path(find_tool('psql')).parent}:{os.environ['PATH']}"
        self.environment = {**environment_for("psql"), "PATH": path, "ADMIN_URL": admin_url}

    def use_tokens(self, text):
        (path := self.path.parent / "api tokens").write_text(text.format(*SECRETS))
        path.chmod(0o600)
        self.options += ["--token-file", path]
        return path


@pytest.fixture(autouse=True)
def no_database(monkeypatch):
    monkeypatch.delenv("ROAMCAST_DATABASE", raising=False)


@pytest.fixture
def doctor(tmp_path, capsys):
    """The doctor of one stopped station that has the profile."""
    path = tmp_path / "ada's station"
    ends = ["--hosts", "127.0.0.1:1", "--stations", "127.0.0.1:2"]
    assert main(["init", str(path), "--id", "s1", "--group", "g", "--profile", "open-signup", *ends]) == 0
    doctor = Doctor(path, capsys)
    assert doctor.checks() == ["stations"]
    doctor.options = ["--accept", "stations"]
    return doctor


@pytest.mark.quick
def test_a_running_group_with_the_defaults_is_cured_and_a_low_file_limit_is_found(capsys):
    with LocalGroup(3, topics=["news"], proxies=False) as group:
        doctor = Doctor(group.admin.path, capsys)
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        is_low = hard != resource.RLIM_INFINITY and hard < 2_048
        assert ("open-files" in doctor.checks()) == is_low
        doctor.options = ["--accept", "open-files"] if is_low else []  # only root could raise that limit
        doctor.cure("open-topic")
        assert group.admin.topics.get("news").send == ("@backend", "@trusted")
        doctor.options = []
        assert "not checked: open-files" not in doctor.run()[1]
        if not hasattr(resource, "prlimit"):
            lacking("prlimit", "use Linux")
        resource.prlimit(group.stations[0].status()["station"]["process"], resource.RLIMIT_NOFILE, (500, 500))
        [finding] = doctor.findings()
        assert finding["check"] == "open-files"
        assert "may open 500 files" in finding["text"]


@pytest.fixture
def running(tmp_path, capsys):
    """The doctor of a station that runs in this process, so that a test can change what the station's system tells."""
    path = tmp_path / "s1"
    ends = ["--hosts", f"127.0.0.1:{free_port()}", "--stations", f"127.0.0.1:{free_port()}"]
    assert main(["init", str(path), "--id", "s1", "--group", "g", "--profile", "open-signup", *ends]) == 0
    doctor = Doctor(path, capsys)
    doctor.options = ["--accept", "stations,open-files"]
    with Station(path) as station:
        (thread := threading.Thread(target=station.run, daemon=True)).start()
        until(lambda: "not checked: open-files" not in doctor.run()[1], "the station answers")
        yield doctor
        station.stop()
        thread.join()


def test_a_budget_beyond_a_quarter_of_the_stations_memory_gets_advice(running, monkeypatch):
    running.options += ["--accept", "unmeasured-connections"]
    for limit, is_advised in [(None, False), (2048 * MIB, False), (2047 * MIB, True), (10**9, True)]:
        monkeypatch.setattr(status, "memory_limit", lambda limit=limit: limit)
        assert running.advice() == ["connection-memory"] * is_advised
    running.cure()
    assert running.advice() == []
    assert running.admin.settings.get("connection-memory-max").value == 238 * MIB
    monkeypatch.setattr(status, "memory_limit", lambda: 100 * MIB)
    running.cure()
    assert "Give it 128 MiB." in " ".join(running.run()[1].split())


def test_a_station_that_cannot_measure_connections_gets_advice(running, monkeypatch):
    running.options += ["--accept", "connection-memory"]
    for can_measure in (True, False):
        monkeypatch.setattr(status, "can_measure_connections", lambda answer=can_measure: answer)
        assert running.advice() == ([] if can_measure else ["unmeasured-connections"])
        assert running.run()[0] == 0


def test_a_group_without_the_settings_of_new_groups_gets_advice_and_the_same_exit_code(doctor):
    assert doctor.advice() == []
    for name in ("recipient-backlog-max", "forget-after"):
        doctor.admin.settings.set(name, "off")
    assert main(["config", "apply", str(doctor.path), "open-signup"]) == 0
    assert doctor.advice() == ["recipient-backlog", "forgetting"]
    code, output = doctor.run("--accept", "forgetting")
    assert code == 0 and "advice: recipient-backlog" in output and "accepted: forgetting" in output
    doctor.cure()
    assert doctor.advice() == []


def test_each_loosened_setting_is_found_and_its_fix_keeps_the_others(doctor):
    doctor.admin.settings.set("sender-rate", 7)
    permissions = ["may-broadcast", "may-send-direct", "open-recipients", "may-see-presence", "topic-default"]
    for name, value, check in [
        *((name, "*", "open-permissions") for name in permissions),
        *((name, 0, "quotas") for name in ["sender-byte-rate", "sender-backlog-max", "retained-bytes-max"]),
        ("quota-exempt", "*", "quotas"),
        ("copies", 1, "copies"),
        ("durability", "process", "durability"),
        ("relays", "wss://a.example/r ws://b.example/r", "plain-relay"),
    ]:
        doctor.admin.settings.set(name, value)
        doctor.cure(check)
    assert doctor.admin.settings.get("sender-rate").value == 7
    assert "wss://a.example/r" in doctor.admin.settings.get("relays").text
    file = doctor.path / "station.toml"
    file.write_text('durability = "process"\n' + file.read_text())
    doctor.cure("durability")


def test_a_fix_does_not_shut_the_backend_out(doctor):
    for name in ["auto-trust", "may-send-direct", "open-recipients", "sender-rate", "quota-exempt"]:
        doctor.admin.settings.reset(name)
    doctor.cure("open-permissions", "quotas")
    assert {doctor.admin.settings.get(name).text for name in ["open-recipients", "quota-exempt"]} == {"@backend"}


def test_an_open_group_of_an_earlier_release_is_cured(doctor):
    doctor.admin.settings.reset("auto-trust")
    for setting in doctor.admin.settings.list():
        if setting.name != "lowest-agent-version":  # it cannot fall
            doctor.admin.settings.reset(setting.name)
    doctor.admin.config.delete("groups/backend")
    assert "No enrol token gets a new host name" in doctor.findings()[0]["text"]
    doctor.run_fixes()
    assert doctor.checks() == []


def test_a_fix_does_not_shut_trusted_hosts_out(tmp_path, capsys):
    with closing(LocalGroup(hosts=["office"], settings={"may-broadcast": "*"}, directory=tmp_path)) as group:
        doctor = Doctor(group.admin.path, capsys)
        doctor.options = ["--accept", "stations"]
        doctor.cure("open-permissions")
        assert group.admin.settings.get("may-broadcast").text == "@backend @trusted"


def test_no_fix_restricts_a_group_with_hosts_until_its_backend_is_named(doctor):
    doctor.admin.hosts.enrol("office")
    doctor.admin.topics.add("orders", receive=["*"])
    doctor.environment.pop("BACKEND", None)
    doctor.environment["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    for command in [command for each in doctor.findings() for command in each["fix"]]:
        assert subprocess.run(command, shell=True, env=doctor.environment).returncode
    doctor.environment["BACKEND"] = "office"
    doctor.cure("backend", "open-topic")


def test_a_login_token_must_not_make_backends(doctor):
    doctor.admin.groups.add("backend", ["office"])
    path = doctor.use_tokens("{} enrol groups=backend prefix=phone-\n{} enrol groups=backend prefix=office\n")
    doctor.cure("token-groups")
    assert [token.groups for token in read_tokens(path)] == [{"phones"}, {"backend"}]


def test_accepting_one_topic_accepts_no_other(doctor):
    doctor.admin.topics.add("news", receive=["*"])
    doctor.admin.topics.add("pos.<host>", send=["*"], receive=["*"])
    doctor.options += ["--accept", "open-topic:news"]
    doctor.cure("open-topic")
    assert "accepted: open-topic:news" in doctor.run()[1]
    assert doctor.admin.topics.get("news").receive is None and doctor.admin.topics.get("pos.<host>").send is None
    with pytest.raises(SystemExit, match="2"):
        doctor.run("--accept", "open-topics")


def test_tokens_get_the_prefix_of_their_hosts_and_lose_the_backend(doctor):
    doctor.admin.groups.add("phones", ["u-17", "u-18"])
    path = doctor.use_tokens(
        "# ours\r\n{} admin\r\n{} enrol Groups = phones, backend # login\r\n{} enrol groups=backend"
    )
    doctor.admin.settings.set("may-broadcast", "@phones")
    doctor.cure("open-permissions", "token-prefix", "token-groups", "token-prefix")
    limits = [(token.groups, token.prefix) for token in read_tokens(path)]
    assert limits == [(set(), ""), ({"phones"}, "u-"), ({"backend"}, "backend")]


def certificate(key, life_days, left_days):
    name, end = x509.Name.from_rfc4514_string("CN=relay\x1b[2J"), datetime.now(UTC) + timedelta(left_days)
    builder = x509.CertificateBuilder().subject_name(name).issuer_name(name).public_key(key.public_key())
    builder = builder.serial_number(1).not_valid_before(end - timedelta(life_days)).not_valid_after(end)
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def test_a_certificate_is_due_near_its_end(doctor, tmp_path):
    key, path = ec.generate_private_key(ec.SECP256R1()), tmp_path / "chain.pem"
    form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    path.write_bytes(secret := key.private_bytes(*form))
    doctor.options += ["--certificate", path]
    code, output = doctor.run()
    assert code == 2 and "has no certificate in PEM format" in output
    for life, left, is_due in [(90, 29, False), (6, 3, False), (6, 1, True), (825, 20, True), (90, -1, True)]:
        path.write_bytes(certificate(key, 90, 80) + certificate(key, life, left) + secret)
        assert doctor.checks() == ["certificate"] * is_due
    assert " ended on " in (output := doctor.run()[1]) and "\x1b" not in output
    find_tool("openssl")
    doctor.environment["KEY"] = str(path)
    doctor.run_fixes()
    assert x509.load_pem_x509_csr((tmp_path / "renewal.csr").read_bytes()).public_key() == key.public_key()


def test_a_superusers_schema_goes_to_a_role_with_which_the_bridge_works(doctor, postgres, database, tmp_path):
    name = database.rpartition("/")[2]
    admin_url, own_url = postgres.url(name, "postgres"), postgres.url(name, "roamcast_bridge")
    with LocalGroup(proxies=False) as group:
        credential, ada = group.credential("backend"), group.agent("ada")
        assert run_forked("mss-station", "bridge", credential, "--database", admin_url, "--migrate").returncode == 0
        doctor.use_database(admin_url, admin_url)
        assert doctor.checks() == ["superuser"]
        doctor.run_fixes()
        doctor.use_database(own_url, admin_url)
        assert doctor.checks() == []
        with psycopg.connect(own_url) as db:
            db.execute("SELECT roamcast.send('ada', 'hello')")
        with closing(BridgeProcess(credential, own_url, log=tmp_path / "bridge.log")):
            assert ada.receive(TIMEOUT_S).text == "hello"


def test_replicas_and_commits_are_made_synchronous(doctor):
    with new_server() as primary:
        url, admin_url = primary.create_database(), primary.url("postgres", "postgres")
        doctor.use_database(url, admin_url)
        primary.administer("ALTER ROLE app SET synchronous_commit = off")
        primary.administer("ALTER SYSTEM SET fsync = off")
        primary.administer("ALTER SYSTEM SET cluster_name = 'it''s \"$(exit)\"!'")  # becomes the replica's name
        primary.administer("SELECT pg_reload_conf()")
        with Postgres(primary) as replica, psycopg.connect(admin_url, autocommit=True) as db:
            until(lambda: len(doctor.checks()) == 3, "the replica has connected")
            doctor.cure("asynchronous-replica", "asynchronous-commit", "asynchronous-commit")
            states = "SELECT sync_state FROM pg_stat_replication"
            until(lambda: db.execute(states).fetchall() == [("sync",)], "the replica is synchronous")
            replica.kill()
            db.execute("ALTER SYSTEM RESET synchronous_standby_names")
            db.execute("SELECT pg_reload_conf()")
            until(lambda: not db.execute(states).fetchall(), "the replica has gone")
            doctor.use_database(url.replace("@", f"@127.0.0.1:{replica.port},"), admin_url)
            until(lambda: doctor.checks() == ["asynchronous-replica"], "the URL reveals the replica")
            primary.kill()
            code, output = doctor.run()
    assert code == 3 and "the database cannot be checked" in output


@pytest.mark.parametrize(("copies", "risk"), [("auto", "has the only copy"), (2, "no message is confirmed while")])
def test_a_pair_is_told_what_the_failure_of_one_station_costs(copies, risk, capsys):
    with closing(LocalGroup(2, settings={"copies": copies}, proxies=False)) as group:
        doctor = Doctor(group.admin.path, capsys)
        findings = json.loads(doctor.run("--json", "--accept", "failover")[1])["findings"]
    (text,) = [each["text"] for each in findings if each["check"] in ("stations", "copies")]
    assert risk in text
