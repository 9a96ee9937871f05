"""Signing in and out with `examples/accounts.py`, also when the app is killed at every step."""

from __future__ import annotations

import errno
import importlib.util
import itertools
import re
import shutil
from contextlib import closing
from hashlib import sha256
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.docs.pages import Step, Terminal, steps
from tests.support.killed_scripts import script_runner
from tests.support.lagging_station import lagging_group, unknown_host
from tests.support.waiting import TIMEOUT_S, until

ROOT = Path(__file__).resolve().parents[3]
EXAMPLE = ROOT / "examples/accounts.py"
_numbers = itertools.count()


@pytest.fixture(scope="module")
def group():
    with lagging_group() as group:
        yield group


@pytest.fixture
def run(tmp_path):
    with script_runner(tmp_path) as run:
        yield run


def test_the_guides_listing_prints_what_the_guide_says(tmp_path, monkeypatch):
    guide = (ROOT / "docs/applications/mobile.md").read_text()
    [(code, output)] = re.findall(r"```python\n(from examples\.accounts .*?)```\s+```text\n(.*?)```", guide, re.DOTALL)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    with closing(Terminal(tmp_path)) as terminal:
        terminal.perform(steps(guide)[0])
        terminal.perform(Step("python", code, output=output.splitlines()))


BACKEND = """
from pathlib import Path

def log_out(token, lost, reason):
    with Path("requests").open("a") as requests:
        print(token, lost, file=requests)
"""
"""The backend of a script."""


class Backend:
    """A login service that uses a host's name as its logout token."""

    def __init__(self, group):
        self.group, self.logouts, self.questions, self.reason = group, [], [], None

    def enrol(self, user, public_key):
        name = f"{user}-{sha256(public_key.encode()).hexdigest()[:12]}"
        enrolment = self.group.admin.hosts.enrol(name, public_key=public_key, groups=["trusted"])
        return self.group.route(enrolment.credential), name

    def revocation(self, host):
        self.questions.append(host)
        return self.reason

    def log_out(self, host, lost, reason):
        self.group.admin.hosts.revoke(host)
        self.logouts.append((host, lost, reason))


@pytest.fixture
def backend(group):
    return Backend(group)


@pytest.fixture
def accounts(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copy(EXAMPLE, "accounts.py")
    Path("backend.py").write_text(BACKEND)
    spec = importlib.util.spec_from_file_location("accounts", "accounts.py")
    spec.loader.exec_module(module := importlib.util.module_from_spec(spec))
    yield module
    stop_senders(module)


@pytest.fixture
def bob(group):
    with closing(group.agent(f"bob{next(_numbers)}")) as agent:
        yield agent


def stop_senders(accounts):
    with accounts.LOCK:
        for folder in list(accounts.SENDERS):
            accounts.stop_sender(folder)


def private_files():
    return [file for folder in ("users", "keys") for file in Path(folder).rglob("*")]


def stored():
    return b"".join(file.read_bytes() for file in private_files() if file.is_file())


def arrivals(agent):
    """Return the senders and texts of the messages that are waiting for an agent."""
    agent.send(agent.name, "end")
    with agent.reader():
        events = list(
            itertools.takewhile(lambda event: event.text != "end", iter(lambda: agent.receive(TIMEOUT_S), None))
        )
    return [(event.sender, event.text) for event in events]


def sign_out_on_a_silent_link(group, accounts, backend, bob, user="ada"):
    agent = accounts.sign_in(user, backend)
    bob.send_many(agent.name, ["received, unfinished", "received, finished"])
    assert agent.receive(TIMEOUT_S).text == "received, unfinished"
    agent.receive(TIMEOUT_S).ack()
    assert b"received, unfinished" in stored()
    (accounts.folder_of(user) / "app.db").write_text("received")
    group.cut(agent.name, silent=True)
    agent.send(bob.name, f"from {user}")
    assert not accounts.sign_out(user, agent, backend, 0.1)
    assert b"received" not in stored() and accounts.open_agent(user) is None
    return agent.name


def test_the_outboxes_of_two_users_outlast_a_restart_and_hold_up_nobody(group, accounts, backend, bob):
    hosts = {user: sign_out_on_a_silent_link(group, accounts, backend, bob, user) for user in ("ada", "cyd")}
    assert bob.send(hosts["ada"], "for ada").wait(TIMEOUT_S) == "stored"
    stop_senders(accounts)
    accounts.finish_sign_outs(backend)
    with accounts.sign_in("eve", backend) as eve:
        assert not eve.receipts() and arrivals(eve) == [] and not backend.logouts
        assert accounts.sign_out("eve", eve, backend, TIMEOUT_S)
    for host in hosts.values():
        group.restore(host)
    until(lambda: len(set(backend.logouts)) == 3, "all hosts are revoked")
    assert set(backend.logouts) == {(host, 0, None) for host in [eve.name, *hosts.values()]} and not private_files()
    assert sorted(arrivals(bob)) == [(host, f"from {user}") for user, host in hosts.items()]
    with accounts.sign_in("ada", backend) as again:
        assert again.name != hosts["ada"] and arrivals(again) == []


def test_a_user_who_signs_in_again_keeps_the_host_and_its_messages(group, accounts, backend, bob):
    host = sign_out_on_a_silent_link(group, accounts, backend, bob)
    assert bob.send(host, "waiting").wait(TIMEOUT_S) == "stored"
    with accounts.sign_in("ada", backend) as ada:
        group.restore(host)
        assert (ada.name, arrivals(ada)) == (host, [(bob.name, "waiting")])
    assert arrivals(bob) == [(host, "from ada")] and not backend.logouts


def test_only_the_backends_word_ends_a_refused_host_and_the_app_is_told(group, accounts, backend, bob):
    with accounts.sign_in("ada", backend) as ada:
        ada.suspend()
        ada.send(bob.name, "too late")
        group.admin.hosts.revoke(ada.name)
        accounts.sign_out("ada", ada, backend, 0)
    until(lambda: backend.questions, "the backend is asked")
    assert b"too late" in stored() and not backend.logouts
    backend.reason = "stolen"
    until(lambda: backend.logouts, "the logout")
    assert backend.logouts == [(ada.name, 1, "stolen")] and not private_files()


def test_an_outbox_is_sent_after_a_station_has_not_known_its_host(group, accounts, backend, bob):
    with accounts.sign_in("ada", backend) as ada:
        ada.suspend()
        ada.send(bob.name, "early")
        with unknown_host(group, ada.name):
            assert not accounts.sign_out("ada", ada, backend, 0)
    until(lambda: backend.logouts, "the logout")
    assert backend.questions and backend.logouts == [(ada.name, 0, None)]
    assert arrivals(bob) == [(ada.name, "early")]


def test_a_full_disk_at_a_sign_in_does_not_cost_a_later_message(group, accounts, backend, bob, monkeypatch):
    host = sign_out_on_a_silent_link(group, accounts, backend, bob)
    until(lambda: accounts.read_note(accounts.folder_of("ada"))[3], "the first message is noted")
    with monkeypatch.context() as full:
        full.setattr(accounts, "save", Mock(side_effect=OSError(errno.ENOSPC, "No space left on device")))
        ada = accounts.sign_in("ada", backend)
    group.restore(host)
    ada.network_changed()
    assert ada.flush(TIMEOUT_S)
    group.cut(host, silent=True)
    ada.send(bob.name, "second")
    assert not accounts.sign_out("ada", ada, backend, 0.3)
    group.restore(host)
    accounts.finish_sign_outs(backend)
    until(lambda: backend.logouts, "the logout")
    assert (backend.logouts, arrivals(bob)) == ([(host, 0, None)], [(host, "from ada"), (host, "second")])


def test_discarding_erases_an_outbox_at_once(group, accounts, backend, bob):
    host = sign_out_on_a_silent_link(group, accounts, backend, bob)
    accounts.discard("ada", backend)
    assert backend.logouts == [(host, 0, None)] and not private_files()


def test_a_backlog_is_sent_before_the_revocation_and_is_delivered_after_it(group, accounts, backend, bob):
    bob.suspend()
    bodies = [f"{number:1000}" for number in range(500)]
    with accounts.sign_in("ada", backend) as ada:
        ada.suspend()
        ada.send_many(bob.name, bodies)
        assert accounts.sign_out("ada", ada, backend, TIMEOUT_S)
    assert group.admin.hosts.get(ada.name).revoked
    bob.resume()
    assert [text for _, text in arrivals(bob)] == bodies


def test_a_lost_logout_is_repeated_and_spares_the_next_login(accounts, backend):
    def unreachable(*_):
        raise ConnectionError

    with accounts.sign_in("ada", backend) as first:
        assert accounts.sign_out("ada", first, SimpleNamespace(log_out=unreachable), TIMEOUT_S)
    assert not private_files()
    accounts.sign_in("ada", backend).close()
    for _ in range(2):
        accounts.finish_sign_outs(backend)
    assert backend.logouts == [(first.name, 0, None)]
    with accounts.open_agent("ada") as second:
        assert second.send(second.name, "still a member").wait(TIMEOUT_S) == "stored"


@pytest.mark.long
@pytest.mark.parametrize("fault", ["closed", "unwritable"])
def test_a_sign_out_succeeds_although_something_else_has_failed(accounts, backend, bob, fault, monkeypatch):
    with accounts.sign_in("ada", backend) as ada:
        ada.suspend()
        ada.send(bob.name, "unsent")
        if fault == "closed":
            ada.close()
        else:
            monkeypatch.setattr(accounts, "save", Mock(side_effect=OSError))
        assert accounts.sign_out("ada", ada, backend, TIMEOUT_S)
    assert not private_files()
    assert (backend.logouts, arrivals(bob)) == ([(ada.name, 0, None)], [(ada.name, "unsent")])


@pytest.mark.long
def test_a_message_that_is_refused_after_the_sign_out_is_reported(accounts, backend):
    with accounts.sign_in("ada", backend) as ada:
        ada.suspend()
        ada.send("nobody", "refused")
        ada.send(ada.name, "stored")
        assert accounts.sign_out("ada", ada, backend, TIMEOUT_S)
    [(_, lost, reason)] = backend.logouts
    assert lost == 1 and reason


@pytest.mark.long
def test_a_killed_sign_out_either_has_not_begun_or_is_finished_by_the_next_start(accounts, backend, bob, run):
    imports = "from accounts import *\nimport backend\n"
    Path("out.py").write_text(f"{imports}sign_out('ada', open_agent('ada'), backend, {TIMEOUT_S})")
    wait = "for thread in threading.enumerate():\n    if 'send_outbox' in thread.name: thread.join()"
    Path("start.py").write_text(f"{imports}finish_sign_outs(backend)\n{wait}")
    outcomes = []
    for step in itertools.count(1, 3):
        with accounts.sign_in("ada", backend) as ada:
            assert ada.send(ada.name, "still a member").wait(TIMEOUT_S) == "stored"
            ada.suspend()
            ada.send(bob.name, "last")
        (accounts.folder_of("ada") / "app.db").write_text("private")
        Path("requests").write_text("")
        was_killed = run("out.py", step=step, within="/accounts.py:")
        if agent := accounts.open_agent("ada"):
            run("start.py")
            assert (accounts.folder_of("ada") / "app.db").exists() and not Path("requests").read_text()
            accounts.sign_out("ada", agent, backend, TIMEOUT_S)  # a station slows a host that attaches often
            outcomes.append("signed in")
        else:
            run("start.py", step=step % 30 + 1, within="/accounts.py:")
            run("start.py")
            assert not private_files() and not list(Path("logouts").iterdir())
            assert set(Path("requests").read_text().splitlines()) == {f"{ada.name} 0"}
            outcomes.append("erased")
        assert arrivals(bob) == [(ada.name, "last")]
        if not was_killed:
            break
    assert [outcome for outcome, _ in itertools.groupby(outcomes)] == ["signed in", "erased"]
