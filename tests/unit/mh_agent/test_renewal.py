"""Logins that expire: the method and the option `renew`, their status, and `mh-agent` with a lapsed credential."""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
import threading
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue

import pytest

from roamcast.mh_agent import AgentClosed, AsyncAgent, KeyFileError, SignInRequired, add_secret_key, generate_keys
from roamcast.mh_agent.cli import main
from roamcast.middleware.model.host_frames import Data, Hello, Ping, Refused, Uack
from roamcast.transport.identity.credential import load_credential
from roamcast.transport.identity.passes import HEAD

HOUR = 3_600
LAPSED = Refused("lapsed", "the pass has expired")


def new_pass(lifetime=HOUR, age=0):
    issued = int(time.time()) - age
    return HEAD.pack(1, issued, issued + lifetime) + generate_keys().public.encode().ljust(64)


@pytest.fixture
def issue(credential):
    """Return a function that makes a credential with a pass, and without the secret key."""
    public = re.sub(r"secret = .*\n", "", credential.read_text())
    return lambda login: f'pass = "{login.hex()}"\n{public}' if login else public


@pytest.fixture
def save(credential):
    original = credential.read_text()
    return lambda login: credential.write_text(f'pass = "{login.hex()}"\n{original}')


@pytest.fixture
def long_pauses(monkeypatch):
    for name in ("PAUSE_FIRST", "PAUSE_MAX"):
        monkeypatch.setattr(f"roamcast.middleware.mobile_host.renewal.{name}", HOUR * 1_000_000)


class Backend:
    """A `renew` callback that waits for the test to supply each result."""

    def __init__(self):
        self.calls = 0
        self._called = SimpleQueue()
        self._results = SimpleQueue()

    def __call__(self):
        self.calls += 1
        self._called.put(threading.current_thread())
        if isinstance(result := self._results.get(timeout=60), BaseException):
            raise result
        return result

    def expect(self):
        self._thread = self._called.get(timeout=10)

    def finish(self, result):
        self._results.put(result)
        self._thread.join(10)

    def answer(self, result):
        self.expect()
        self.finish(result)


def refuse(station):
    hello = station.expect(Hello)
    station.send(LAPSED)
    return hello


def hello_with(station, login):
    while (hello := station.expect(Hello)).login != login:
        pass
    return hello


def attach(agent, station):
    hello = station.welcome()
    assert agent.wait_for(lambda: agent.status["state"] == "open", 10)
    return hello


def test_renew_takes_text_bytes_or_a_path_and_keeps_the_session(make_agent, station, issue, save, credential):
    save(first := new_pass())
    agent = make_agent()
    assert attach(agent, station).login == first
    for form in (issue, lambda login: issue(login).encode(), lambda login: save(login) and credential):
        agent.renew(form(login := new_pass()))
        while not (ping := station.expect(Ping)).login:
            pass
        assert (ping.login, ping.epoch) == (login, 1)
    agent.close()
    with pytest.raises(AgentClosed):
        agent.renew(issue(new_pass()))


def test_a_wrong_credential_or_one_without_a_pass_changes_nothing(make_agent, station, issue, save):
    save(first := new_pass())
    agent = make_agent(suspended=True)
    good = issue(new_pass())
    for wrong, error in [
        (good.replace('"demo"', '"other"'), "for the group other, not demo"),
        (good.replace('"ada"', '"bob"'), "for the host bob, not ada"),
        (good.replace(tomllib.loads(good)["public"], generate_keys().public), "for another key"),
        (issue(b"short"), "fetch the credential again"),
    ]:
        with pytest.raises(KeyFileError, match=error):
            agent.renew(wrong)
    with pytest.raises(TypeError):
        agent.renew(None)
    agent.renew(issue(b""))
    agent.resume()
    assert station.expect(Hello).login == first


def test_the_option_must_be_a_function(make_agent):
    with pytest.raises(TypeError, match="renew must be a function"):
        make_agent(renew="ada.toml")
    with pytest.raises(TypeError, match="use AsyncAgent"):
        make_agent(renew=asyncio.Event().wait)


@pytest.mark.usefixtures("long_pauses")
def test_a_failed_call_is_no_problem_once_a_station_accepts_the_pass(make_agent, station, save):
    save(new_pass())
    agent = make_agent(renew=(backend := Backend()))
    refuse(station)
    backend.answer(OSError())
    attach(agent, station)
    assert agent.status["problem"] is None


def test_a_lapse_is_reported_with_its_remedy(make_agent, station):
    statuses = SimpleQueue()
    make_agent(on_status=statuses.put)
    refuse(station)
    while not (status := statuses.get(timeout=10))["lapsed"]:
        pass
    assert "expired" in status["problem"] and "renew()" in status["problem"] and not status["sign_in_required"]


@pytest.mark.usefixtures("long_pauses")
@pytest.mark.parametrize(
    ("result", "problem"),
    [
        (OSError("no route"), "failed, and will be called again: OSError: no route"),
        (SystemExit(), "SystemExit"),
        (None, "TypeError"),
        ("no pass", "without a pass"),
        ("same pass", "returned the current pass"),
        (SignInRequired(), "must sign in again"),
    ],
)
@pytest.mark.parametrize("wake", ["network_changed", "resume"])
def test_a_failed_call_shows_and_is_repeated_on_request(make_agent, station, issue, save, result, problem, wake):
    save(first := new_pass())
    agent = make_agent(renew=(backend := Backend()))
    refuse(station)
    backend.answer({"no pass": issue(b""), "same pass": issue(first)}.get(result, result))
    status = agent.status
    assert problem in status["problem"] and status["lapsed"]
    assert status["sign_in_required"] == isinstance(result, SignInRequired)
    agent.send("bob", "kept")
    assert backend.calls == 1
    getattr(agent, wake)()
    backend.answer(issue(login := new_pass()))
    station.accept(hello_with(station, login))
    assert station.expect(Data).body == b"kept"
    assert [agent.status[key] for key in ("problem", "lapsed", "sign_in_required")] == [None, False, False]


def test_a_refusal_of_the_old_token_does_not_undo_a_sign_in(make_agent, station, issue):
    agent = make_agent(renew=(backend := Backend()))
    refuse(station)
    backend.expect()
    agent.renew(issue(new_pass()))
    backend.finish(SignInRequired())
    assert not agent.status["sign_in_required"]


def test_a_due_call_waits_for_resume_and_its_result_does_not_resume(make_agent, station, issue, save):
    save(new_pass(age=HOUR))
    reported = threading.Event()
    agent = make_agent(renew=(backend := Backend()), suspended=True, on_status=lambda _: reported.set())
    assert reported.wait(10) and backend.calls == 0
    agent.resume()
    backend.expect()
    agent.suspend()
    backend.finish(issue(login := new_pass(lifetime=1 << 63)))
    assert agent.status["state"] == "off"
    agent.resume()
    station.accept(hello_with(station, login))
    assert agent.wait_for(lambda: agent.status["state"] == "open", 10) and backend.calls == 1


def test_a_hanging_call_is_given_up_for_another_and_does_not_block_close(make_agent, station, issue, save, monkeypatch):
    released, calls, login = threading.Event(), [], new_pass()

    def renew():
        calls.append(None)
        if len(calls) == 1:
            released.wait(60)
        return issue(login)

    save(new_pass(age=HOUR))
    with monkeypatch.context() as patch:
        patch.setattr("roamcast.mh_agent.renewal.OVERDUE", 1_000)
        patch.setattr("roamcast.middleware.mobile_host.renewal.PAUSE_FIRST", 60_000_000)
        agent = make_agent(renew=renew)
        attach(agent, station)
        assert agent.wait_for(lambda: calls and "has not returned" in (agent.status["problem"] or ""), 10)
    agent.network_changed()
    station.accept(hello_with(station, login))
    assert agent.wait_for(lambda: agent.status["state"] == "open" and not agent.status["problem"], 10)
    agent.close()
    released.set()


def test_a_backend_without_passes_is_no_problem_for_an_admitted_host(make_agent, station, issue, save):
    save(new_pass(age=HOUR))
    agent = make_agent(renew=(backend := Backend()))
    attach(agent, station)
    backend.answer(issue(b""))
    assert agent.status["problem"] is None
    agent.network_changed()
    attach(agent, station)
    assert backend.calls == 1


def test_a_coroutine_renews_in_the_loop_and_is_cancelled_by_close(credential, station, issue):
    login = new_pass(lifetime=0)

    async def run():
        loops, hanging, cancelled = [], asyncio.Event(), asyncio.Event()

        async def renew():
            loops.append(asyncio.get_running_loop())
            if len(loops) == 1:
                return issue(login)
            hanging.set()
            try:
                await asyncio.Future()
            finally:
                cancelled.set()

        async with AsyncAgent(credential, renew=renew) as agent:
            await asyncio.to_thread(refuse, station)
            await asyncio.to_thread(hello_with, station, login)
            await hanging.wait()
            await agent.renew(issue(newer := new_pass()))
            await asyncio.to_thread(hello_with, station, newer)
        await cancelled.wait()
        assert loops == [asyncio.get_running_loop()] * 2

    asyncio.run(asyncio.wait_for(run(), 30))


def test_neither_the_state_nor_the_journal_holds_a_pass(make_agent, station, issue, save, credential, tmp_path):
    save(first := new_pass())
    agent = make_agent(journal=tmp_path / "journal")
    attach(agent, station)
    agent.renew(issue(second := new_pass()))
    agent.send("bob", "recorded")
    agent.close(timeout=0)
    files = [file for file in tmp_path.rglob("*") if file.is_file() and file != credential]
    assert {file.parent.name for file in files} >= {"journal", tmp_path.name}
    written = b"".join(file.read_bytes() for file in files)
    assert not any(form in written for login in (first, second) for form in (login, login.hex().encode()))


def test_adding_the_secret_key_keeps_the_pass(credential, issue, tmp_path):
    keys = load_credential(credential)[0].keys
    text = issue(login := new_pass())
    assert load_credential(add_secret_key(text, keys))[0].login == login
    key_file = tmp_path / "key.toml"
    key_file.touch(mode=0o600)
    key_file.write_text(f'format = 1\npublic = "{keys.public}"\nsecret = "{keys.secret}"\n')
    credential.write_text(text)
    assert main(["add-key", str(credential), str(key_file)]) == 0
    assert load_credential(credential)[0].login == login


def test_an_agent_without_the_option_imports_nothing_for_it(credential):
    program = "import sys; from roamcast.mh_agent import Agent; Agent(sys.argv[1]).close(); print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", program, credential], text=True, timeout=60).split()
    assert "roamcast.mh_agent.driver" in modules and not [name for name in modules if "renewal" in name]


def test_the_command_names_the_remedy_and_continues_with_a_replaced_file(credential, station, save):
    command = [sys.executable, "-c", "import sys; from roamcast.mh_agent.cli import main; sys.exit(main())"]
    arguments = ["send", credential, "--all", "hello", "--timeout", "60"]
    with subprocess.Popen([*command, *arguments], stderr=subprocess.PIPE, text=True) as process:
        try:
            refuse(station)
            assert "valid_until, and replace the credential file" in process.stderr.readline()
            save(login := new_pass())
            station.accept(hello := hello_with(station, login))
            station.send(Uack(hello.epoch, station.expect(Data).number, 1, 1))
            assert process.wait(30) == 0
        finally:
            process.kill()


def test_send_gives_up_on_a_lapsed_host_and_keeps_the_message(credential, station, capsys, saved_state, monkeypatch):
    refused = threading.Event()
    monkeypatch.setattr("roamcast.mh_agent.cli._LapseNotice", lambda: lambda status: status["lapsed"] and refused.set())
    monkeypatch.setattr("roamcast.mh_agent.Receipt.wait", lambda *_: refused.wait(10))
    with ThreadPoolExecutor() as pool:
        code = pool.submit(main, ["send", str(credential), "--all", "hello", "--timeout", "0"])
        refuse(station)
        assert code.result(20) == 4
    assert re.search("pending: .*expired.*replace the credential file", capsys.readouterr().err)
    assert len(saved_state().outbox) == 1
