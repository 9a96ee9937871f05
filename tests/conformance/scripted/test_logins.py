"""Logins that expire: the pass in HELLO and PING, the refusal `lapsed`, and the calls of the `renew` callback."""

import os
import re
import time

import pytest

from roamcast.middleware.model.host_frames import Ack, Data, Ping, Refused
from roamcast.transport.identity.curve import generate
from roamcast.transport.identity.passes import HEAD
from tests.conformance.scripted.script import mail

pytestmark = pytest.mark.needs("logins")

HOUR = 3_600
WEEK = 168 * HOUR
LAPSED = Refused("lapsed", "this host's login has ended")


def new_pass(lifetime=HOUR, issued_in=0):
    """Return a pass that is issued in so many seconds, by the device's clock. An agent cannot check its signature."""
    issued = int(time.time()) + issued_in
    return HEAD.pack(1, issued, issued + lifetime) + os.urandom(64)


def renewal(host, login):
    """Return a credential as a backend issues it: with the pass, and without the secret key."""
    return f'pass = "{login.hex()}"\n' + re.sub(r"(?m)^secret = .*\n", "", host.credential)


def open_with(script, login, renew=True, acknowledge="auto"):
    host = script.start()
    credential = f'pass = "{login.hex()}"\n{host.credential}' if login else host.credential
    host.call("open", credential=credential, acknowledge=acknowledge, renew=renew)
    return host


def refuse(script):
    """Refuse each HELLO until the agent reports that, and return the last attempt."""
    return script.answer(lambda new: new.send(LAPSED), lambda _: script.host.call("status")["lapsed"], "a lapse")


def admit(script, login):
    """Refuse each HELLO that lacks this pass, and return the session of one that has it."""

    def answer(new):
        return new.welcome() if new.hello.login == login else new.send(LAPSED)

    return script.answer(answer, lambda new: new.received(Ack), "a session with the new pass")


def test_the_application_renews_a_session_and_a_lapsed_host(script):
    first, second, third, foreign = (new_pass() for _ in range(4))
    host, session = open_with(script, first, renew=False), admit(script, first)
    wrong = renewal(host, foreign)
    other_key = re.sub(r'public = ".*"', lambda _: f'public = "{generate().public}"', wrong)
    for credential in (wrong.replace('"demo"', '"other"'), wrong.replace('"ada"', '"bob"'), other_key):
        assert host.error("renew", credential=credential) == "bad-credential"
    host.call("renew", credential=host.credential)
    host.call("renew", credential=renewal(host, second))
    session.expect(Ping, login=second)
    assert [ping.login for ping in session.received(Ping) if ping.login] == [second]
    assert not session.is_abandoned, "a renewal keeps the session"

    session.end()
    assert refuse(script).hello.login == second
    status = host.call("status")
    assert LAPSED.text in status["problem"] and not status["sign_in_required"]
    host.call("renew", credential=renewal(host, third))
    admit(script, third)
    host.shows(lapsed=False, problem=None)


@pytest.mark.in_ci("python", "node", "kotlin")
def test_the_callback_renews_ahead_of_time_without_a_new_session(script):
    """The passes come from a clock that is a week ahead, so only the time since their arrival can make them due."""
    host, session = open_with(script, new_pass(2, WEEK)), script.accept()
    for login in (new_pass(2, WEEK + 1), new_pass(8_000 * 365 * 24 * HOUR, WEEK + 2)):
        host.fetched(credential=renewal(host, login))
        session.expect(Ping, login=login)
    session.deliver(mail(1, "later"))
    assert host.bodies_through("later") == ["later"]
    assert not session.is_abandoned and not host.is_fetching


@pytest.mark.parametrize("stations_ahead", [2 * WEEK, -2 * WEEK], ids=["slow-device", "fast-device"])
def test_a_host_wakes_after_the_end_whatever_its_clock_shows(script, stations_ahead):
    saved, login = new_pass(issued_in=stations_ahead - WEEK), new_pass(issued_in=stations_ahead)
    host = open_with(script, saved)
    sent = host.send("bob", "written while lapsed")
    assert refuse(script).hello.login == saved, "the station decides whether a pass has ended"
    host.fetched(credential=renewal(host, login))
    session = admit(script, login)
    session.confirm(session.expect(Data, body=b"written while lapsed").number)
    host.reaches(sent)
    assert not host.is_fetching, "a new pass counts from its arrival"


def test_a_failed_call_is_repeated_and_a_refusal_asks_for_a_sign_in(script):
    """The host starts without a pass, as when an operator has just turned logins on."""
    host = open_with(script, b"")
    refuse(script)
    host.fetched(failure="the backend is down")
    host.wait(lambda: "the backend is down" in host.call("status")["problem"], "the failure in the status")
    assert not host.call("status")["sign_in_required"]
    host.fetched(failure="sign-in")
    assert "sign in" in host.shows(lapsed=True, sign_in_required=True)["problem"]
    host.send("bob", "kept")
    assert not host.is_fetching
    host.call("network_changed")
    host.fetched(credential=renewal(host, login := new_pass()))
    admit(script, login).expect(Data, body=b"kept")
    host.shows(lapsed=False, sign_in_required=False, problem=None)


@pytest.mark.long
@pytest.mark.needs("suspend")
def test_a_suspended_agent_renews_on_resume_and_a_hanging_call_does_not_block_close(script):
    host = open_with(script, new_pass(issued_in=-HOUR))
    script.accept()
    host.wait(lambda: host.is_fetching, "a call of the renew callback")
    host.call("suspend")
    host.fetched(credential=renewal(host, new_pass(2)))
    time.sleep(1.5)  # beyond the middle of that pass
    assert not host.is_fetching and host.station is None
    host.call("resume")
    host.wait(lambda: host.is_fetching, "the call that is due")
    host.call("close")
