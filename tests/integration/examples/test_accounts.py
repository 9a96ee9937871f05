"""Signing in and out with `examples/accounts.py`, also when the app is killed at every step."""

from __future__ import annotations

import itertools
import re
import runpy
import shutil
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from hashlib import sha256
from pathlib import Path
from types import SimpleNamespace

import pytest

from roamcast.mss_station.testing import LocalGroup
from tests.docs.pages import Step, Terminal, steps
from tests.support.killed_scripts import script_runner
from tests.support.waiting import TIMEOUT_S, until

ROOT = Path(__file__).resolve().parents[3]
EXAMPLE = ROOT / "examples/accounts.py"
_numbers = itertools.count()


@pytest.fixture(scope="module")
def group():
    with LocalGroup() as group:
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

def log_out(token, discarded):
    with Path("requests").open("a") as requests:
        print(token, discarded, file=requests)
"""
"""The logout of a script. `accounts` uses a host's name as its logout token."""


@pytest.fixture
def accounts(group, tmp_path, monkeypatch):
    logouts = []

    def enrol(user, public_key):
        name = f"{user}-{sha256(public_key.encode()).hexdigest()[:12]}"
        return group.route(group.admin.hosts.enrol(name, public_key=public_key, groups=["trusted"]).credential), name

    def log_out(host, discarded):
        group.admin.hosts.revoke(host)
        logouts.append((host, discarded))

    monkeypatch.chdir(tmp_path)
    shutil.copy(EXAMPLE, "accounts.py")
    Path("backend.py").write_text(BACKEND)
    return SimpleNamespace(**runpy.run_path("accounts.py"), enrol=enrol, log_out=log_out, logouts=logouts)


def private_files():
    return [file for folder in ("users", "keys") for file in Path(folder).rglob("*")]


@pytest.mark.parametrize("is_online", [True, False], ids=["online", "offline"])
def test_the_next_user_gets_nothing_of_the_last(group, accounts, is_online):
    bob = group.agent(f"bob{next(_numbers)}")
    with accounts.sign_in("ada", accounts.enrol) as ada:
        ada.suspend()
        assert bob.send(ada.name, "for ada").wait(TIMEOUT_S) == "stored"
        if not is_online:
            group.cut(ada.name)
        ada.send(bob.name, "from ada", idempotency_key="k")
        discarded = accounts.sign_out("ada", ada, accounts.log_out, TIMEOUT_S if is_online else 0.1)
    assert not private_files() and accounts.open_agent("ada") is None
    assert accounts.logouts == [(ada.name, discarded)] and discarded == (0 if is_online else 1)
    expected = [(ada.name, "from ada")] * is_online
    for user in ("eve", "ada"):
        with accounts.sign_in(user, accounts.enrol) as agent:
            agent.send(bob.name, "hello", idempotency_key="k")
            assert agent.name != ada.name and not list(agent.drain(TIMEOUT_S))
            expected.append((agent.name, "hello"))
    assert [(event.sender, event.text) for event in bob.drain(TIMEOUT_S)] == expected


def test_a_backlog_is_sent_before_the_revocation_and_is_delivered_after_it(group, accounts):
    bob = group.agent(f"bob{next(_numbers)}")
    bob.suspend()
    bodies = [f"{number:1000}" for number in range(500)]
    with accounts.sign_in("ada", accounts.enrol) as ada:
        ada.suspend()
        ada.send_many(bob.name, bodies)
        assert accounts.sign_out("ada", ada, accounts.log_out, TIMEOUT_S) == 0
    assert group.admin.hosts.get(ada.name).revoked
    assert [event.text for event in bob.drain(TIMEOUT_S)] == bodies


def test_a_lost_logout_is_repeated_and_spares_the_next_login(group, accounts):
    def unreachable(*_):
        raise ConnectionError

    with accounts.sign_in("ada", accounts.enrol) as first:
        assert accounts.sign_out("ada", first, unreachable, TIMEOUT_S) == 0
    assert not private_files()
    accounts.sign_in("ada", accounts.enrol).close()
    for _ in range(2):
        accounts.finish_sign_outs(accounts.log_out)
    assert accounts.logouts == [(first.name, 0)]
    with accounts.open_agent("ada") as second:
        assert second.send(second.name, "still a member").wait(TIMEOUT_S) == "stored"


@pytest.mark.long
@pytest.mark.parametrize("fault", ["closed", "revoked", "unwritable"])
def test_a_sign_out_succeeds_although_something_else_has_failed(group, accounts, fault):
    with accounts.sign_in("ada", accounts.enrol) as ada:
        ada.suspend()
        ada.send(ada.name, "unsent")
        if fault == "closed":
            ada.close()
        elif fault == "revoked":
            group.admin.hosts.revoke(ada.name)
        else:
            group.cut(ada.name)
            (accounts.folder_of("ada") / "logout.new").mkdir()
        assert accounts.sign_out("ada", ada, accounts.log_out, 1) == (None if fault == "closed" else 1)
    assert not private_files()
    assert accounts.logouts == [(ada.name, 1 if fault == "revoked" else None)]


@pytest.mark.long
def test_a_message_that_is_refused_during_the_sign_out_counts_as_discarded(accounts):
    with accounts.sign_in("ada", accounts.enrol) as ada:
        ada.suspend()
        ada.send("nobody", "refused")
        ada.send(ada.name, "stored")
        assert accounts.sign_out("ada", ada, accounts.log_out, TIMEOUT_S) == 1


@pytest.mark.long
def test_a_push_during_the_sign_out_neither_opens_an_agent_nor_revokes_early(group, accounts):
    bob = group.agent(f"bob{next(_numbers)}")
    with accounts.sign_in("ada", accounts.enrol) as ada, ThreadPoolExecutor() as threads:
        group.cut(ada.name, silent=True)
        ada.send(bob.name, "last")
        signing_out = threads.submit(accounts.sign_out, "ada", ada, accounts.log_out, TIMEOUT_S)
        until(lambda: not list(Path("keys").iterdir()), "the intent is saved")
        assert accounts.open_agent("ada") is None
        push = threads.submit(accounts.finish_sign_outs, accounts.log_out)
        assert not wait([push], timeout=1).done
        group.restore(ada.name)
        assert signing_out.result() == 0
    assert set(accounts.logouts) == {(ada.name, 0)}
    assert [event.text for event in bob.drain(TIMEOUT_S)] == ["last"]


@pytest.mark.long
@pytest.mark.parametrize("link", ["good", "silent"])
def test_a_killed_sign_out_either_has_not_begun_or_is_finished_by_the_next_start(group, accounts, run, link):
    timeout = TIMEOUT_S if link == "good" else 0.05
    imports = "from accounts import *\nfrom backend import log_out\n"
    Path("out.py").write_text(f"{imports}sign_out('ada', open_agent('ada'), log_out, {timeout})")
    Path("start.py").write_text(f"{imports}finish_sign_outs(log_out)")
    bob, outcomes = group.agent(f"bob{next(_numbers)}"), []

    def arrivals():
        bob.send(bob.name, "end")
        return list(iter(lambda: bob.receive(TIMEOUT_S).text, "end"))

    for step in itertools.count(1):
        with accounts.sign_in("ada", accounts.enrol) as ada:
            assert ada.send(ada.name, "still a member").wait(TIMEOUT_S) == "stored"
            ada.suspend()
            ada.send(bob.name, "last")
        (accounts.folder_of("ada") / "app.db").write_text("private")
        Path("requests").write_text("")
        if link == "silent":
            group.cut(ada.name, silent=True)
        was_killed = run("out.py", step=step, within="/accounts.py:")
        group.restore(ada.name)
        if agent := accounts.open_agent("ada"):
            run("start.py")
            assert (accounts.folder_of("ada") / "app.db").exists() and not Path("requests").read_text()
            accounts.sign_out("ada", agent, accounts.log_out, TIMEOUT_S)  # a station slows a host that attaches often
            assert arrivals() == ["last"]
            outcomes.append("signed in")
            continue
        assert not list(Path("keys").iterdir())
        run("start.py", step=step % 30 + 1, within="/accounts.py:")
        run("start.py")
        assert not private_files() and not list(Path("logouts").iterdir())
        [(host, discarded)] = {tuple(line.split()) for line in Path("requests").read_text().splitlines()}
        assert host == ada.name
        assert arrivals() == ["last"] or discarded == "1", "a message is missing, and nobody was told"
        outcomes.append(f"erased, {discarded} discarded")
        if not was_killed:
            break
    expected = ["signed in", "erased, 1 discarded"] + ["erased, 0 discarded"] * (link == "good")
    assert [outcome for outcome, _ in itertools.groupby(outcomes)] == expected
