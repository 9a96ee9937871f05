"""Every public call works from `on_status`."""

from __future__ import annotations

from concurrent.futures import Future

import pytest

from roamcast.middleware.model.host_frames import Data, Leave, Left, Uack


def confirm(station):
    station.send(Uack(1, station.expect(Data).number, 1, 1))


def let_leave(station):
    station.expect(Leave)
    station.send(Left())


CALLS = {
    "suspend": (lambda agent: agent.suspend() or agent.status["state"], None, "off"),
    "resume": (lambda agent: agent.resume(), None, None),
    "move": (lambda agent: agent.move("north"), None, None),
    "network_changed": (lambda agent: agent.network_changed(), None, None),
    "close": (lambda agent: agent.close(), None, None),
    "drain": (lambda agent: list(agent.drain(0.01)), None, []),
    "wait": (lambda agent: agent.send("bob", b"x").wait(), confirm, "stored"),
    "flush": (lambda agent: agent.broadcast(b"x") and agent.flush(), confirm, True),
    "receive": (lambda agent: agent.receive().body, lambda station: station.deliver(0, b"1"), b"1"),
    "leave": (lambda agent: agent.leave(), let_leave, None),
}


@pytest.mark.parametrize(("call", "answer", "expected"), CALLS.values(), ids=CALLS)
def test_call_from_on_status(make_agent, station, call, answer, expected):
    result = Future()

    def on_status(status):
        if status["state"] == "open":
            result.set_result(call(agent))

    agent = make_agent(on_status=on_status)
    station.welcome()
    if answer is not None:
        answer(station)
    assert result.result(10) == expected
    agent.close()


def test_the_last_status_is_reported_before_close_returns(make_agent):
    states = []
    make_agent(on_status=lambda status: states.append(status["state"])).close()
    assert states[-1] == "off"
